//! Protobuf conversions for users and their agents.

use super::{enumerations, messages, requests};

enumerations! {
    nexus_api::AgentState = AgentState { Offline, Idle, Busy, Suspended } or Offline;
}

messages! {
    Offboarding = Offboarding { ended, owned, omitted, undecided, unreached, }
    OffboardingItem = OffboardingItem { zone, description, }
    AccessChange = AccessChange { sentences, }
    User = User { name, email, subject, rights, has_password, disabled, created = created_ns, deleted = deleted_ns, scim_name, }
    Agent = Agent { name, owner, title, description, capabilities, state, created = created_ns, seen = seen_ns, }
}

requests! {
    CreateUser = CreateUserRequest { name, email, subject, rights, }
    ListUsers = ListUsersRequest { }
    UpdateUser = UpdateUserRequest { name, email, subject, rights, disabled, scim_name, }
    CreateScimToken = CreateScimTokenRequest { expires = expires_ns, }
    DeleteUser = DeleteUserRequest { name, }
    OffboardUser = OffboardUserRequest { name, successor, dry_run, }
    DescribeAccessChange = DescribeAccessChangeRequest { revision, }
    SetPassword = SetPasswordRequest { name, password, current, }
    SignIn = SignInRequest { user, password, }
    RegisterAgent = RegisterAgentRequest { name, owner, title, description, capabilities, }
    ListAgents = ListAgentsRequest { }
    SuspendAgent = SuspendAgentRequest { name, lift, }
    RemoveAgent = RemoveAgentRequest { name, }
    Heartbeat = HeartbeatRequest { busy, }
}
