//! Chooses the cluster when no endpoint is configured.

use std::time::Duration;

use quorate_advice::{Call, Hint};
use quorate_client::{Client, Config, Obstacle, Patience, Tls, diagnose};
use quorate_host::installation::{
    DetectError, Detection, HELD_BY_RECOVERY, Installation, ProblemKind, UntrustedListener, detect,
    foreign_listener, host_root, is_held_by_recovery, untrusted_listener,
};
use quorate_net::host_of;

use crate::connection::etcdctl::EtcdctlVariables;
use crate::connection::local::are_one_cluster;
use quorate_observe::is_same;

/// The default endpoint is on loopback, where a response takes milliseconds.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The cluster chosen for a tool that has no configured endpoint. Choose only once, so that a reconnect cannot switch
/// clusters. Settings are called *inherited* if they come from the `ETCDCTL_*` variables.
#[derive(Clone, Debug, Default)]
pub struct Target {
    /// The detected member, if it was chosen.
    pub member: Option<Installation>,
    /// Notes for the operator about the choice, one sentence each.
    pub notes: Vec<String>,
    /// The operator may have meant another cluster, so the notes are warnings.
    pub is_doubtful: bool,
    /// Set if the default endpoint was chosen although an ordinary user's process listens there.
    untrusted: Option<UntrustedListener>,
    /// The clusters that the operator may have meant instead of `untrusted`.
    alternatives: Vec<String>,
    /// Empty if the default endpoint was chosen.
    endpoints: Vec<String>,
    inherited: EtcdctlVariables,
}

#[derive(Debug)]
pub enum TargetError {
    Detect(DetectError),
    Unreachable(String),
    Untrusted { listener: UntrustedListener, expected: String },
    PortTaken { member: String, user: String, endpoint: String },
}

impl TargetError {
    /// What to do about it.
    pub fn hint(&self) -> Hint {
        let detect = Call::new(["ctl", "detect"]);
        match self {
            Self::Detect(error @ DetectError::Several(_)) => {
                Hint::from(error.hint()).then(". ").code(detect).then(" prints the flags for each")
            }
            Self::Detect(error) => error.hint().into(),
            Self::Unreachable(_) => "name the cluster with --endpoints".into(),
            Self::Untrusted { .. } => {
                Hint::from("stop that process, or name the cluster with --endpoints. ")
                    .code(detect)
                    .then(" prints the flags for this host's members")
            }
            Self::PortTaken { .. } => {
                "stop that process and start the member, or name the cluster with --endpoints. \
                 `ss --listening --tcp --processes` shows the process"
                    .into()
            }
        }
    }
}

impl std::fmt::Display for TargetError {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Detect(error) => error.fmt(out),
            Self::Unreachable(member) => write!(
                out,
                "the member {member} has no client URL that is reachable from this host"
            ),
            Self::Untrusted { listener, expected } => {
                write!(out, "{listener}, and could be mistaken for {expected}")
            }
            Self::PortTaken { member, user, endpoint } => {
                write!(
                    out,
                    "this host's member is {member}, but another process of the user {user} listens at {endpoint}"
                )
            }
        }
    }
}

impl std::error::Error for TargetError {}

/// How the default endpoint responded.
#[derive(PartialEq)]
enum ProbeResult {
    Works,
    /// It accepts connections and does not respond. It may be a member that is only overloaded.
    Hangs,
    Fails,
}

impl Target {
    /// The member on this host, whatever listens on the default endpoint.
    ///
    /// # Errors
    /// There is no single usable member, or another process has its port.
    pub async fn local() -> Result<Target, TargetError> {
        let detection = detection().await;
        let is_warning = |kind| matches!(kind, ProblemKind::Warning | ProblemKind::Conflict);
        let warnings = detection.problems.iter().filter(|problem| is_warning(problem.kind));
        let warnings: Vec<_> = warnings.map(ToString::to_string).collect();
        Target::of_member(detection.single().map_err(TargetError::Detect)?, warnings)
    }

    fn of_member(member: Installation, warnings: Vec<String>) -> Result<Target, TargetError> {
        // The other URLs lead to the same member.
        let Some(endpoint) = member.endpoints.first().cloned() else {
            return Err(TargetError::Unreachable(member.to_string()));
        };
        if let Some(listener) = untrusted_listener(&endpoint, std::slice::from_ref(&member)) {
            let expected = format!("this host's member {member}");
            return Err(TargetError::Untrusted { listener, expected });
        }
        if let Some(user) = foreign_listener(&endpoint, &member) {
            return Err(TargetError::PortTaken { member: member.to_string(), user, endpoint });
        }
        let mut notes = vec![using(&member, &endpoint)];
        notes.extend(warnings);
        if member.pid.is_none() && is_held_by_recovery(&host_root()) {
            notes.push(HELD_BY_RECOVERY.to_owned());
        }
        Ok(Target { member: Some(member), notes, endpoints: vec![endpoint], ..Target::default() })
    }

    /// Chooses `ETCDCTL_ENDPOINTS`, or else this host's member. Use this for a choice that will be saved, because any
    /// user can listen at the default endpoint.
    ///
    /// # Errors
    /// `ETCDCTL_ENDPOINTS` is not set, and there is no single usable member.
    pub async fn without_default(inherited: EtcdctlVariables) -> Result<Target, TargetError> {
        let endpoints = inherited.endpoints.clone();
        if endpoints.is_empty() {
            return Ok(Target { inherited, ..Target::local().await? });
        }
        let notes = vec![format!("using ETCDCTL_ENDPOINTS={}", endpoints.join(","))];
        Ok(Target { notes, endpoints, inherited, ..Target::default() })
    }

    /// Chooses the default endpoint if a server listens there, or else `ETCDCTL_ENDPOINTS`, or else this host's member.
    /// `config` has the default endpoint and the operator's other settings.
    ///
    /// If this host has no member, the default endpoint remains, and the tool reports why that fails.
    ///
    /// # Errors
    /// The default endpoint fails, and this host has several members or one that the user may not use.
    pub async fn choose(
        config: &Config,
        inherited: EtcdctlVariables,
    ) -> Result<Target, TargetError> {
        let response = probe(config).await;
        let default = config.endpoints.join(",");
        let chosen = match response {
            ProbeResult::Fails => Target::without_default(inherited.clone()).await,
            ProbeResult::Works | ProbeResult::Hangs => {
                Target::at_default(&default, response, inherited.clone()).await
            }
        };
        match chosen {
            Err(TargetError::Detect(DetectError::NotFound(problems))) => {
                let mut notes = vec![format!("no member was found on this host; trying {default}")];
                notes.extend(problems.iter().map(ToString::to_string));
                Ok(Target { notes, inherited, ..Target::default() })
            }
            chosen => chosen,
        }
    }

    /// Chooses the server that listens at the default endpoint. The only error is `NotFound`, if that server hangs and
    /// this host has no member.
    async fn at_default(
        default: &str,
        response: ProbeResult,
        inherited: EtcdctlVariables,
    ) -> Result<Target, TargetError> {
        if let Some(target) = Target::untrusted_default(default, &inherited).await {
            return Ok(target);
        }
        if !inherited.endpoints.is_empty() && !includes(&inherited.endpoints, default) {
            let note = format!(
                "ignoring ETCDCTL_ENDPOINTS={}, because a server listens at the default endpoint {default}. \
                 To use the variable's cluster instead, pass it with --endpoints",
                inherited.endpoints.join(",")
            );
            // The credentials in the variables are meant for that other cluster, so they are dropped.
            return Ok(Target { notes: vec![note], is_doubtful: true, ..Target::default() });
        }
        if response == ProbeResult::Hangs && inherited.endpoints.is_empty() {
            match Target::local().await {
                // The server is this host's member, which may need the detected TLS files.
                Ok(local) if includes(&local.endpoints, default) => {
                    return Ok(Target { inherited, ..local });
                }
                Err(error @ TargetError::Detect(DetectError::NotFound(_))) => return Err(error),
                // The server may only be overloaded, so do not switch to a member at another address.
                Ok(_) | Err(_) => {}
            }
        }
        Ok(Target { inherited, ..Target::default() })
    }

    /// Makes the same choice as [`Target::choose`], for a tool that monitoring starts every minute. It looks for this
    /// host's member first, because etcd logs a warning for each attempt without TLS on a port that needs it.
    ///
    /// If this host has several members of one cluster, it chooses one of them.
    ///
    /// # Errors
    /// As for [`Target::choose`].
    pub async fn choose_quietly(config: &Config) -> Result<Target, TargetError> {
        if config.tls.is_none()
            && let Ok(local) = Target::local().await
            && let Some(member) =
                local.member.as_ref().filter(|it| it.pid.is_some() && it.tls.is_some())
            && let Some(url) = member.endpoints.iter().find(|url| includes(&config.endpoints, url))
        {
            // Even if that port is plain, the other members need the TLS files.
            let notes = [using(member, url)]
                .into_iter()
                .chain(local.notes.iter().skip(1).cloned())
                .collect();
            return Ok(Target { endpoints: vec![url.clone()], notes, ..local });
        }
        let chosen = Target::choose(config, EtcdctlVariables::default()).await;
        if let Err(TargetError::Detect(DetectError::Several(members))) = &chosen
            && are_one_cluster(members)
            && let Some(member) =
                members.iter().min_by_key(|m| (m.endpoints.is_empty(), m.pid.is_none()))
        {
            return Target::of_member(member.clone(), Vec::new());
        }
        chosen
    }

    /// The default endpoint with a warning, if an ordinary user listens there.
    async fn untrusted_default(default: &str, inherited: &EtcdctlVariables) -> Option<Target> {
        // Detection is slow, so skip it if the listener's owner is trusted regardless of the installed members.
        untrusted_listener(default, &[])?;
        let members = detection().await.installations;
        let listener = untrusted_listener(default, &members)?;
        let mut alternatives =
            Vec::from_iter(members.iter().map(|member| format!("this host's member {member}")));
        if !inherited.endpoints.is_empty() && !includes(&inherited.endpoints, default) {
            alternatives.push(format!("ETCDCTL_ENDPOINTS={}", inherited.endpoints.join(",")));
        }
        let note = format!(
            "using the default endpoint, although {listener}. To choose the cluster, pass --endpoints"
        );
        Some(Target {
            notes: vec![note],
            is_doubtful: true,
            untrusted: Some(listener),
            alternatives,
            ..Target::default()
        })
    }

    /// For a tool that stores or changes data: an ordinary user must not be able to pass their server off as the cluster.
    ///
    /// # Errors
    /// An ordinary user listens at the default endpoint, and this host has a member or `ETCDCTL_ENDPOINTS` names another cluster.
    pub fn require_trusted(self) -> Result<Target, TargetError> {
        match self.untrusted {
            Some(listener) if !self.alternatives.is_empty() => {
                Err(TargetError::Untrusted { listener, expected: self.alternatives.join(" or ") })
            }
            _ => Ok(self),
        }
    }

    /// Whether detection might choose a member instead of the default endpoint in `config`. That happens if the default
    /// fails and this host may have a member at another address or behind TLS.
    pub async fn would_differ(config: &Config) -> bool {
        let chosen = Target::choose(config, EtcdctlVariables::default()).await;
        chosen.map_or(true, |target| target.member.is_some_and(|member| member.pid.is_some()))
    }

    /// Replaces the default endpoint in `config`, and adds the credentials that the operator did not give.
    pub fn apply(&self, mut config: Config) -> Config {
        if self.endpoints.is_empty() {
            // The default endpoint was probed without the inherited TLS files.
            return self.inherited.with_login(config);
        }
        config.endpoints.clone_from(&self.endpoints);
        let mut config = self.inherited.complete(config);
        if let Some(member) = &self.member {
            config.tls = with_detected_tls(config.tls, member);
        }
        config
    }

    /// The detected member's separate metrics URLs.
    pub fn metrics_urls(&self) -> &[String] {
        self.member.as_ref().map_or(&[], |member| &member.metrics_urls)
    }
}

fn using(member: &Installation, endpoint: &str) -> String {
    format!("using this host's member {member} at {endpoint}")
}

/// Fills in the member's CA and client certificate, unless the operator has given others.
pub fn with_detected_tls(given: Option<Tls>, member: &Installation) -> Option<Tls> {
    let Some(detected) = member.tls.clone() else { return given };
    let given = given.unwrap_or_default();
    let (cert, key) = match given.cert {
        Some(_) => (given.cert, given.key),
        None => (detected.cert, detected.key),
    };
    Some(Tls { ca: given.ca.or(detected.ca), cert, key, ..given })
}

/// Whether `wanted` is one of the endpoints. The scheme is ignored, and `localhost` equals `127.0.0.1`.
pub fn includes(endpoints: &[String], wanted: &str) -> bool {
    // One user's server can listen on `127.0.0.1`, and another's on the same port of `[::1]`.
    let is_ipv6 = |url: &str| host_of(url).starts_with('[');
    endpoints.iter().any(|url| is_same(url, wanted) && is_ipv6(url) == is_ipv6(wanted))
}

/// Detection may wait for a container runtime.
async fn detection() -> Detection {
    tokio::task::spawn_blocking(detect).await.unwrap_or_default()
}

async fn probe(config: &Config) -> ProbeResult {
    // Authentication needs a quorum, but a status request does not.
    let config = Config {
        credentials: None,
        dial_timeout: PROBE_TIMEOUT,
        request_timeout: Some(PROBE_TIMEOUT),
        patience: Patience::OneRound,
        ..config.clone()
    };
    // If the operator's TLS files are unusable, the tool's own connection reports that.
    let Ok(client) = Client::connect(config.clone()).await else { return ProbeResult::Works };
    // Even an etcd error shows that a server is listening.
    if client.maintenance().status().await.map_or_else(|error| error.etcd().is_some(), |_| true) {
        return ProbeResult::Works;
    }
    match diagnose(&config, &config.endpoints.join(","), PROBE_TIMEOUT).await {
        None => ProbeResult::Works,
        Some(Obstacle::NoAnswer | Obstacle::NoConnection) => ProbeResult::Hangs,
        Some(_) => ProbeResult::Fails,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv6_loopback_is_not_the_default_endpoint() {
        assert!(includes(&["https://localhost:2379/".into()], "127.0.0.1:2379"));
        assert!(!includes(&["http://[::1]:2379".into()], "127.0.0.1:2379"));
    }
}
