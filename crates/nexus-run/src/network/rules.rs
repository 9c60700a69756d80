//! Rules for hosts and ports. As with paths, the most specific rule applies.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::str::FromStr;

use ipnet::IpNet;
use nexus_kernel::{Error, Result};
use serde::{Deserialize, Serialize};

pub(super) const LOCALHOST: &str = "localhost";
/// The maximum number of the machine's own ports that rules can open.
const LOCAL_PORTS_MAX: usize = 24;

/// The highest rank of a pattern for all hosts.
const ANY_HOST: usize = 1;

/// Lists of hosts that a rule can name as `@NAME`, with the ports that they are opened on.
const PRESETS: [(&str, &[u16], &str); 3] = [
    (
        "models",
        &[443],
        "api.anthropic.com console.anthropic.com platform.claude.com claude.ai api.openai.com auth.openai.com \
         chatgpt.com generativelanguage.googleapis.com cloudcode-pa.googleapis.com oauth2.googleapis.com \
         api.githubcopilot.com *.githubcopilot.com api.mistral.ai api.deepseek.com api.groq.com api.x.ai \
         openrouter.ai",
    ),
    (
        "packages",
        &[443],
        "registry.npmjs.org registry.yarnpkg.com jsr.io npm.jsr.io pypi.org files.pythonhosted.org crates.io \
         index.crates.io static.crates.io static.rust-lang.org proxy.golang.org sum.golang.org \
         repo.maven.apache.org repo1.maven.org plugins.gradle.org plugins-artifacts.gradle.org rubygems.org \
         index.rubygems.org api.nuget.org repo.packagist.org conda.anaconda.org",
    ),
    (
        "code",
        &[443, 22],
        "github.com api.github.com codeload.github.com *.githubusercontent.com gitlab.com bitbucket.org codeberg.org",
    ),
];

/// What a command may do with a host, from the least to the most strict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Permission {
    /// The command may connect.
    Allow,
    /// The user is prompted on the terminal.
    Ask,
    /// The connection is refused.
    Deny,
}

/// What happens to the hosts that no rule names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum NetworkMode {
    /// They are allowed.
    Open,
    /// The user is prompted.
    Ask,
    /// They are denied.
    None,
}

impl fmt::Display for Permission {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.pad(&format!("{self:?}").to_lowercase())
    }
}

impl fmt::Display for NetworkMode {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.pad(&format!("{self:?}").to_lowercase())
    }
}

/// The host that a command connects to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Host {
    Name(String),
    Address(IpAddr),
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Hosts {
    Any,
    Name(String),
    /// The names below a domain, but not the domain itself.
    Below(String),
    Addresses(IpNet),
}

/// Some hosts, on one port or on all: `example.com`, `*.example.com:443`, `10.0.0.0/8` or `*`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(try_from = "String", into = "String")]
pub struct HostPattern {
    hosts: Hosts,
    pub(super) port: Option<u16>,
}

/// A rule for some hosts.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct HostRule {
    /// What the rule permits.
    pub access: Permission,
    /// The hosts that it applies to.
    pub hosts: HostPattern,
    /// Whether a preset or a secret brought the rule along. Every rule for a name or domain outranks it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_implied: bool,
}

/// Returns a name in lower case and without a final dot, or `None` unless it is a valid host name.
pub(super) fn host_name(text: &str) -> Option<String> {
    let text = text.strip_suffix('.').unwrap_or(text);
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label
                .bytes()
                .all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it))
    };
    // A name that ends with a number is an address in one of the old notations, such as 0x7f.1.
    let is_number = text
        .rsplit('.')
        .next()?
        .starts_with(|c: char| c.is_ascii_digit());
    (text.len() <= 253 && !is_number && text.split('.').all(is_label))
        .then(|| text.to_ascii_lowercase())
}

impl FromStr for HostPattern {
    type Err = Error;

    fn from_str(typed: &str) -> Result<Self> {
        let wrong = |why: &'static str| Error::invalid(why).with("host", typed.escape_debug());
        let schemes = [("https://", 443), ("http://", 80), ("ssh://", 22)];
        let url = schemes
            .iter()
            .find_map(|(scheme, port)| Some((typed.trim().strip_prefix(scheme)?, *port)));
        let text = url.map_or(typed.trim(), |(rest, _)| rest.trim_end_matches('/'));
        let has_port = |(host, _): &(&str, &str)| !host.contains(':') || host.ends_with(']');
        let (host, port) = match text.rsplit_once(':').filter(has_port) {
            Some((host, port)) => {
                let port = port.parse().ok().filter(|port| *port > 0);
                (
                    host,
                    Some(port.ok_or_else(|| wrong("a port is a number from 1 to 65535"))?),
                )
            }
            None => (text, url.map(|(_, port)| port)),
        };
        let address = host.trim_start_matches('[').trim_end_matches(']');
        let addresses = address
            .parse()
            .ok()
            .or_else(|| address.parse::<IpAddr>().ok().map(IpNet::from));
        let hosts = match (addresses, host.strip_prefix("*.")) {
            _ if host == "*" => Some(Hosts::Any),
            (Some(addresses), _) => Some(Hosts::Addresses(addresses)),
            (_, Some(domain)) => host_name(domain).map(Hosts::Below),
            _ => host_name(host).map(Hosts::Name),
        };
        let hosts = hosts.ok_or_else(|| {
            wrong(
                "write a host as example.com, *.example.com, 10.0.0.0/8 or *, with an optional :PORT and \
                 without a path; write an international name in its xn-- form",
            )
        })?;
        Ok(Self { hosts, port })
    }
}

impl fmt::Display for HostPattern {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let host = match &self.hosts {
            Hosts::Any => "*".to_owned(),
            Hosts::Name(name) => name.clone(),
            Hosts::Below(domain) => format!("*.{domain}"),
            Hosts::Addresses(net) if net.prefix_len() == net.max_prefix_len() => {
                net.addr().to_string()
            }
            Hosts::Addresses(net) => net.to_string(),
        };
        match self.port {
            Some(port) if host.contains(':') => write!(out, "[{host}]:{port}"),
            Some(port) => write!(out, "{host}:{port}"),
            None => out.write_str(&host),
        }
    }
}

impl TryFrom<String> for HostPattern {
    type Error = Error;

    fn try_from(text: String) -> Result<Self> {
        text.parse()
    }
}

impl From<HostPattern> for String {
    fn from(pattern: HostPattern) -> Self {
        pattern.to_string()
    }
}

impl HostPattern {
    /// Returns the pattern for one host, on one port or on all.
    pub(super) fn only(host: &Host, port: Option<u16>) -> Self {
        let hosts = match host {
            Host::Name(name) => Hosts::Name(name.clone()),
            Host::Address(address) => Hosts::Addresses((*address).into()),
        };
        Self { hosts, port }
    }

    pub(super) fn names_domain(&self) -> bool {
        matches!(&self.hosts, Hosts::Name(name) | Hosts::Below(name) if name != LOCALHOST)
    }

    /// Returns whether the pattern names the machine itself.
    fn is_local(&self) -> bool {
        self.hosts == Hosts::Name(LOCALHOST.to_owned())
            || self.hosts == Hosts::Addresses(IpAddr::from(Ipv4Addr::LOCALHOST).into())
    }

    /// If the pattern matches, returns a number that is higher the more specific it is.
    pub(super) fn rank(&self, host: &Host, port: u16) -> Option<usize> {
        let rank = match (&self.hosts, host) {
            (_, Host::Name(name)) if name == LOCALHOST => self.is_local().then_some(1_000)?,
            (Hosts::Any, _) => 0,
            (Hosts::Name(own), Host::Name(name)) if own == name => 1_000,
            (Hosts::Below(domain), Host::Name(name))
                if name.strip_suffix(domain.as_str())?.ends_with('.') =>
            {
                domain.len()
            }
            (Hosts::Addresses(net), Host::Address(address)) if net.contains(address) => {
                1 + usize::from(net.prefix_len())
            }
            _ => return None,
        };
        self.port
            .is_none_or(|own| own == port)
            .then_some(2 * rank + usize::from(self.port.is_some()))
    }
}

impl HostRule {
    /// Parses hosts and presets that are separated by commas. An empty text has none.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` for a malformed host or an unknown preset.
    pub fn parse(access: Permission, text: &str) -> Result<Vec<Self>> {
        let mut rules = Vec::new();
        for word in text
            .split(',')
            .map(str::trim)
            .filter(|word| !word.is_empty())
        {
            let Some(name) = word.strip_prefix('@') else {
                rules.push(Self::new(access, word.parse()?));
                continue;
            };
            let unknown = || {
                Error::invalid("the presets are @models, @packages and @code")
                    .with("preset", word.escape_debug())
            };
            let (_, ports, hosts) = PRESETS
                .iter()
                .find(|(preset, ..)| *preset == name)
                .ok_or_else(unknown)?;
            for host in hosts.split(' ') {
                let hosts: HostPattern = host.parse()?;
                let on_port = |port: &u16| {
                    Self::implied(
                        access,
                        HostPattern {
                            port: Some(*port),
                            ..hosts.clone()
                        },
                    )
                };
                match access {
                    // To deny a preset is to deny its hosts on every port.
                    Permission::Deny => rules.push(Self::new(access, hosts)),
                    _ => rules.extend(ports.iter().map(on_port)),
                }
            }
        }
        Ok(rules)
    }

    pub(crate) fn new(access: Permission, hosts: HostPattern) -> Self {
        Self {
            access,
            hosts,
            is_implied: false,
        }
    }

    pub(crate) fn implied(access: Permission, hosts: HostPattern) -> Self {
        Self {
            access,
            hosts,
            is_implied: true,
        }
    }

    fn rank(&self, host: &Host, port: u16) -> Option<usize> {
        let rank = self.hosts.rank(host, port)?;
        Some(if self.is_implied { ANY_HOST + 1 } else { rank })
    }
}

/// The rules from one source.
#[derive(Clone, Default)]
pub(crate) struct HostRules {
    pub(crate) mode: Option<NetworkMode>,
    /// Of two equally specific rules, the later one applies.
    pub(crate) rules: Vec<HostRule>,
    /// Whether the source lists the allowed hosts, which denies all others unless a mode says otherwise.
    pub(crate) is_complete: bool,
}

impl HostRules {
    fn best(&self, host: &Host, port: u16) -> Option<(usize, Permission)> {
        let matching = self
            .rules
            .iter()
            .filter_map(|rule| Some((rule.rank(host, port)?, rule.access)));
        matching.max_by_key(|(rank, _)| *rank)
    }
}

fn fallback(mode: Option<NetworkMode>, is_complete: bool) -> Permission {
    match mode {
        Some(NetworkMode::Ask) => Permission::Ask,
        Some(NetworkMode::None) => Permission::Deny,
        None if is_complete => Permission::Deny,
        Some(NetworkMode::Open) | None => Permission::Allow,
    }
}

/// The rules of a run. Those of the project can only make the user's stricter, and the run's own flags
/// and answers override both.
pub(crate) struct NetworkRules {
    of_user: HostRules,
    of_project: HostRules,
    of_run: HostRules,
}

impl NetworkRules {
    pub(crate) fn new(mut of_user: HostRules, of_project: HostRules, of_run: HostRules) -> Self {
        if of_run.mode == Some(NetworkMode::None) {
            of_user.rules.retain(|rule| rule.access == Permission::Deny);
        }
        Self {
            of_user,
            of_project,
            of_run,
        }
    }

    /// Returns what happens to hosts that the user and the run, and that the project, do not name.
    fn fallbacks(&self) -> [Permission; 2] {
        let (user, project, run) = (&self.of_user, &self.of_project, &self.of_run);
        [
            fallback(run.mode.or(user.mode), run.is_complete || user.is_complete),
            run.mode.map_or_else(
                || fallback(project.mode, project.is_complete),
                |_| Permission::Allow,
            ),
        ]
    }

    fn all(&self) -> impl Iterator<Item = &HostRule> {
        [&self.of_user, &self.of_project, &self.of_run]
            .into_iter()
            .flat_map(|it| &it.rules)
    }

    /// Returns the rules of the user and the run that do not deny.
    fn opening(&self) -> impl Iterator<Item = &HostRule> {
        let rules = self.of_user.rules.iter().chain(&self.of_run.rules);
        rules.filter(|rule| rule.access != Permission::Deny)
    }

    /// Returns whether anything is denied or asked about.
    pub(crate) fn restrict(&self) -> bool {
        self.all()
            .map(|rule| rule.access)
            .chain(self.fallbacks())
            .any(|it| it != Permission::Allow)
    }

    pub(super) fn permits_any(&self) -> bool {
        self.fallbacks()[0] != Permission::Deny || self.opening().any(|rule| !rule.hosts.is_local())
    }

    /// Refuses rules that cannot be enforced.
    pub(super) fn check(&self) -> Result<()> {
        if let Some(rule) = self
            .opening()
            .find(|rule| rule.hosts.is_local() && rule.hosts.port.is_none())
        {
            let message = "a run has a localhost of its own; name each port of this machine that it may reach, as in localhost:5432";
            return Err(Error::invalid(message).with("host", &rule.hosts));
        }
        match self.local_ports().len() > LOCAL_PORTS_MAX {
            true => Err(Error::limit("too many ports of localhost are allowed")
                .with("most", LOCAL_PORTS_MAX)),
            false => Ok(()),
        }
    }

    /// Returns the ports of this machine that rules open.
    pub(super) fn local_ports(&self) -> Vec<u16> {
        let local = self.opening().filter(|rule| rule.hosts.is_local());
        let ports: std::collections::BTreeSet<_> =
            local.filter_map(|rule| rule.hosts.port).collect();
        ports.into_iter().collect()
    }

    pub(super) fn permission(&self, host: &Host, port: u16) -> Permission {
        let [fallback, of_project] = self.fallbacks();
        let own = match (self.of_run.best(host, port), self.of_user.best(host, port)) {
            (Some((rank, permission)), of_user)
                if of_user.is_none_or(|(other, _)| rank >= other) =>
            {
                return permission;
            }
            (_, of_user) => of_user.map_or(fallback, |(_, permission)| permission),
        };
        own.max(
            self.of_project
                .best(host, port)
                .map_or(of_project, |(_, permission)| permission),
        )
    }

    /// Returns whether a host can be reached on any port.
    pub(super) fn may_resolve(&self, host: &Host) -> bool {
        let mut ports = self.all().filter_map(|rule| rule.hosts.port).chain([0]);
        ports.any(|port| self.permission(host, port) != Permission::Deny)
    }

    /// Returns whether a rule other than `*` denies a host.
    pub(super) fn denies_by_name(&self, host: &Host, port: u16) -> bool {
        let names = |rule: &HostRule| {
            rule.access == Permission::Deny && rule.hosts.rank(host, port) > Some(ANY_HOST)
        };
        self.all().any(names) && self.permission(host, port) == Permission::Deny
    }

    /// Returns whether a rule of the user or the run names an address, which a private one needs.
    pub(super) fn opens(&self, address: IpAddr, port: u16, least: Permission) -> bool {
        let names =
            |rule: &HostRule| rule.hosts.rank(&Host::Address(address), port) > Some(ANY_HOST);
        self.opening()
            .filter(|rule| rule.access <= least)
            .any(names)
    }

    pub(super) fn add_answer(&mut self, rule: HostRule) {
        self.of_run.rules.push(rule);
    }

    /// Returns all rules, with a last one for the hosts that no other names.
    pub(crate) fn written(&self) -> Vec<HostRule> {
        let [own, of_project] = self.fallbacks();
        let rest = HostRule::new(
            own.max(of_project),
            HostPattern {
                hosts: Hosts::Any,
                port: None,
            },
        );
        self.all().cloned().chain([rest]).collect()
    }
}

#[cfg(test)]
mod tests;
