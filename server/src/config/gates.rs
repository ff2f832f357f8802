//! The feature gates of etcd v3.7.4 (`--feature-gates`) and their effect in Quorate.

use super::ConfigError;
use super::reader::Reader;

struct Gate {
    name: &'static str,
    is_alpha: bool,
    default: bool,
}

const fn alpha(name: &'static str, default: bool) -> Gate {
    Gate { name, is_alpha: true, default }
}

const fn beta(name: &'static str) -> Gate {
    Gate { name, is_alpha: false, default: true }
}

/// From `etcd:server/features/etcd_features.go`. Unlike etcd, Quorate enables the corruption checks and lease checkpoints
/// by default, because they cost almost nothing and etcd users often regret not having them.
const GATES: &[Gate] = &[
    alpha("StopGRPCServiceOnDefrag", false),
    alpha("InitialCorruptCheck", true),
    alpha("CompactHashCheck", true),
    beta("TxnModeWriteWithSharedBuffer"),
    alpha("LeaseCheckpoint", true),
    alpha("LeaseCheckpointPersist", true),
    alpha("SetMemberLocalAddr", false),
    beta("FastLeaseKeepAlive"),
    alpha("PriorityRequest", false),
];
/// Gates for features that Quorate lacks or always enables.
const NO_OP_GATES: [&str; 4] = [
    "TxnModeWriteWithSharedBuffer",
    "LeaseCheckpointPersist",
    "FastLeaseKeepAlive",
    "PriorityRequest",
];
/// `AllAlpha` and `AllBeta` set all gates of that stage at once.
const ALL_ALPHA: &str = "AllAlpha";
const ALL_BETA: &str = "AllBeta";

/// The state of all gates.
#[derive(Clone, Debug)]
pub struct FeatureGates {
    states: Vec<(&'static str, bool)>,
    /// Gates that the operator set by name.
    given: Vec<&'static str>,
}

impl FeatureGates {
    /// Fails on an unknown gate, a non-boolean value, or a gate whose prerequisite is not enabled.
    pub(super) fn read(read: &Reader<'_>) -> Result<FeatureGates, ConfigError> {
        let refused = |text: String| read.syntax_error("feature-gates", text);
        let mut settings = Vec::new();
        for part in read.list("feature-gates") {
            let (name, value) = part.split_once('=').unwrap_or((&part, ""));
            let (name, value) = (name.trim(), value.trim());
            let Some(is_on) = quorate_input::parse_bool(value) else {
                return Err(refused(format!(
                    "invalid value of {name}: {value}, err: expected true or false"
                )));
            };
            let is_known = GATES.iter().any(|gate| gate.name == name);
            if !is_known && name != ALL_ALPHA && name != ALL_BETA {
                return Err(refused(format!("unrecognized feature gate: {name}")));
            }
            settings.push((name.to_owned(), is_on));
        }
        let last_setting = |requested: &str| {
            settings.iter().rev().find(|(name, _)| name == requested).map(|(_, on)| *on)
        };
        let state = |gate: &Gate| {
            let group = last_setting(if gate.is_alpha { ALL_ALPHA } else { ALL_BETA });
            (gate.name, last_setting(gate.name).or(group).unwrap_or(gate.default))
        };
        let states: Vec<_> = GATES.iter().map(state).collect();
        let given: Vec<_> = GATES
            .iter()
            .map(|gate| gate.name)
            .filter(|name| last_setting(name).is_some())
            .collect();
        let gates = FeatureGates { states, given };
        if last_setting("LeaseCheckpointPersist") == Some(true)
            && last_setting("LeaseCheckpoint") != Some(true)
        {
            let text = "enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint";
            return Err(ConfigError::Invalid(text.to_owned()));
        }
        Ok(gates)
    }

    pub fn is_on(&self, name: &str) -> bool {
        self.states.iter().any(|(known, on)| *known == name && *on)
    }

    /// Whether the operator enabled the gate by name.
    pub fn is_explicitly_on(&self, name: &str) -> bool {
        self.is_on(name) && self.given.contains(&name)
    }

    /// Gates that the operator set but that have no effect in Quorate.
    pub fn no_op_gates(&self) -> impl Iterator<Item = &'static str> + '_ {
        self.given.iter().copied().filter(|name| NO_OP_GATES.contains(name))
    }

    /// Each gate's name, stage and whether it is on, for the log and the metrics.
    pub fn all(&self) -> impl Iterator<Item = (&'static str, &'static str, bool)> + '_ {
        self.states
            .iter()
            .zip(GATES)
            .map(|((name, on), gate)| (*name, if gate.is_alpha { "ALPHA" } else { "BETA" }, *on))
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Config, Invocation, parse};
    use super::*;

    fn gates(text: &str) -> Result<FeatureGates, ConfigError> {
        match parse([format!("--feature-gates={text}")], [])? {
            Invocation::Serve(values, _) => {
                Config::from_values(&values).map(|config| config.feature_gates)
            }
            other => panic!("not a serve: {other:?}"),
        }
    }

    /// A gate that is set by name overrides `AllAlpha`. If a gate is set twice, the last value wins.
    #[test]
    fn states() {
        let gates = gates("AllAlpha=false,CompactHashCheck=false,CompactHashCheck=true").unwrap();
        assert!(gates.is_on("CompactHashCheck") && gates.is_explicitly_on("CompactHashCheck"));
        assert!(!gates.is_on("InitialCorruptCheck") && gates.is_on("FastLeaseKeepAlive"));
        assert_eq!(gates.no_op_gates().count(), 0);
    }

    /// Invalid gates exit with the same code as in etcd.
    #[test]
    fn invalid_values_are_rejected() {
        assert_eq!(gates("Nope=true").unwrap_err().exit_code(), 2);
        assert_eq!(gates("CompactHashCheck=x").unwrap_err().exit_code(), 2);
        assert_eq!(gates("LeaseCheckpointPersist=true").unwrap_err().exit_code(), 1);
    }
}
