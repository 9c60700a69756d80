//! [`Controls`]: the flags for the network and for resources, which apply for the rest of a run.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::network::publishing::Published;
use crate::network::rules::{HostRule, NetworkMode};
use crate::network::secrets::Secret;

/// What a run's commands may do with the network, and how much of the machine they may use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct Controls {
    /// What happens to the hosts that no rule names.
    pub mode: Option<NetworkMode>,
    /// Rules for hosts. They override the rule files.
    pub hosts: Vec<HostRule>,
    /// Whether a list of allowed hosts was given, even an empty one.
    pub lists_hosts: bool,
    /// The ports of the run that can be reached from outside it.
    pub published: Vec<Published>,
    /// The variables whose values are sent only to certain hosts.
    pub secrets: Vec<Secret>,
    /// The limits of resources.
    pub limits: Limits,
}

/// The limits of a run's resources.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct Limits {
    /// The memory in bytes: of all processes together with a cgroup, and otherwise of each process.
    pub memory: Option<u64>,
    /// The number of processes and threads.
    pub processes: Option<u64>,
    /// How long a command may run.
    pub time: Option<Duration>,
    /// The size of the staged files in bytes, including those that only points refer to.
    pub staged: Option<u64>,
}

fn replace<T>(all: &mut Vec<T>, later: Vec<T>, is_same: fn(&T, &T) -> bool) {
    for new in later {
        match all.iter_mut().find(|old| is_same(old, &new)) {
            Some(old) => *old = new,
            None => all.push(new),
        }
    }
}

impl Controls {
    /// Adds later flags, which replace earlier ones for the same thing.
    pub(crate) fn extend(&mut self, later: Self) {
        self.mode = later.mode.or(self.mode);
        self.lists_hosts |= later.lists_hosts;
        replace(&mut self.hosts, later.hosts, |a, b| a.hosts == b.hosts);
        if !later
            .published
            .iter()
            .all(|port| self.published.contains(port))
        {
            self.published
                .retain(|port| later.published.iter().all(|it| it.inside != port.inside));
            self.published.extend(later.published);
        }
        replace(&mut self.secrets, later.secrets, Secret::eq);
        let (now, later) = (self.limits, later.limits);
        self.limits = Limits {
            memory: later.memory.or(now.memory),
            processes: later.processes.or(now.processes),
            time: later.time.or(now.time),
            staged: later.staged.or(now.staged),
        };
    }

    /// Returns one line for each control.
    pub(crate) fn described(&self) -> Vec<String> {
        let limits = [
            self.limits
                .memory
                .map(|bytes| format!("at most {bytes} bytes of memory")),
            self.limits
                .processes
                .map(|count| format!("at most {count} processes")),
            self.limits
                .time
                .map(|time| format!("at most {time:?} for a command")),
            self.limits
                .staged
                .map(|bytes| format!("at most {bytes} staged bytes")),
        ];
        let mode = self.mode.iter().map(|mode| format!("network {mode}"));
        mode.chain(
            self.hosts
                .iter()
                .map(|rule| format!("{} host {}", rule.access, rule.hosts)),
        )
        .chain(
            self.published
                .iter()
                .map(|port| format!("publish {}:{}", port.outside, port.inside)),
        )
        .chain(
            self.secrets
                .iter()
                .map(|secret| format!("secret {}@{}", secret.name, secret.host)),
        )
        .chain(limits.into_iter().flatten())
        .collect()
    }
}
