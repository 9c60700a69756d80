//! Protobuf conversions for hooks and plugins.

use super::{enumerations, messages, requests};

enumerations! {
    nexus_api::HookTime = HookTime { Before, After } or Before;
    nexus_api::HookFailure = HookFailure { Refuse, Allow } or Refuse;
    nexus_api::AutomationKind = AutomationKind { Hook, Webhook, Workflow } or Hook;
}

messages! {
    Hook = Hook { name, when, actions, paths, target, order, timeout_ms, on_failure, calls, failures, problem, secret, }
    PluginInfo = PluginInfo { name, version, description, directory, acts_as, commands, problem, steps, write, hosts, settings, }
    SiteApproval = SiteApproval { name, target, secret, }
    PluginOutput = PluginOutput { text, changed, }
}

requests! {
    AddHook = AddHookRequest { name, when, actions, paths, url, program, order, timeout_ms, on_failure, }
    ListHooks = ListHooksRequest {  }
    RemoveHook = RemoveHookRequest { name, }
    ApproveAutomation = ApproveAutomationRequest { kind, name, if_match, }
    EnablePlugin = EnablePluginRequest { directory, key_id, write, hosts, settings, }
    ListPlugins = ListPluginsRequest {  }
    DisablePlugin = DisablePluginRequest { name, }
    CallPlugin = CallPluginRequest { name, command, arguments, }
}
