//! A member's liveness state and the evidence for it: the addresses tried and the peers' reports.
//!
//! This module holds only data and labels. [`super::health`] determines the state. The guiding rule is that a lack of
//! response alone never marks a member dead.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::snapshot::span;
use super::{AlarmKind, MemberId};

/// What is known about a member's liveness.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "snake_case")]
pub enum MemberState {
    /// No address is known, or the first round has not finished.
    NotPolled,
    /// Added to the member list but never started, so it has no name.
    NeverStarted,
    /// Healthy: it responds and has a leader.
    Healthy,
    /// Responds, but is not fully functional.
    Impaired { fault: Fault },
    /// Responds, but rejects our connection or credentials.
    #[serde(rename = "no_access")]
    AccessDenied {
        refusal: Refusal,
        /// A lower-case description of the problem.
        reason: String,
    },
    /// Just stopped responding, and no peer has been polled since. Undecided.
    #[serde(rename = "no_response")]
    Silent {
        /// The time since the first failure.
        #[serde(rename = "seconds", with = "span")]
        since: Duration,
    },
    /// Its own address refuses connections, and no peer is in contact with it.
    Dead {
        /// The time since the first failure.
        #[serde(rename = "seconds", with = "span")]
        since: Duration,
    },
    /// Accepts connections but does not respond, and a peer has lost contact with it.
    Hung {
        /// The time since the first failure.
        #[serde(rename = "seconds", with = "span")]
        since: Duration,
    },
    /// A peer is in contact with it, but it accepts connections without responding, or has only just reconnected. A
    /// member that is catching up or keeps restarting looks like this, and may be unable to acknowledge writes.
    NotReady {
        /// The time since the first failure.
        #[serde(rename = "seconds", with = "span")]
        since: Duration,
    },
    /// Unreachable from here, and a peer has lost contact too. Its host is down or partitioned.
    Lost {
        /// The time since the first failure.
        #[serde(rename = "seconds", with = "span")]
        since: Duration,
    },
    /// Unreachable from here, but a peer is in contact or no peer knows. The member itself may be fine.
    Unreachable {
        /// The time since the first failure.
        #[serde(rename = "seconds", with = "span")]
        since: Duration,
        /// Whether a peer is in contact with it.
        has_peer_contact: bool,
    },
}

impl MemberState {
    /// The display label. Healthy members show their role instead.
    pub fn label(&self) -> &str {
        match self {
            Self::NotPolled => "not polled",
            Self::NeverStarted => "never started",
            Self::Healthy => "up",
            Self::Impaired { fault } => fault.label(),
            Self::AccessDenied { .. } => "no access",
            Self::Silent { .. } => "no response",
            Self::Dead { .. } => "dead",
            Self::Hung { .. } => "hung",
            Self::NotReady { .. } => "not ready",
            Self::Lost { .. } => "lost",
            Self::Unreachable { .. } => "unreachable from here",
        }
    }

    /// Whether it responds to us, even if only with a rejection.
    pub fn is_reached(&self) -> bool {
        matches!(self, Self::Healthy | Self::Impaired { .. } | Self::AccessDenied { .. })
    }

    /// Whether it counts toward quorum: it responds, only the path from here fails, or it only just stopped responding.
    pub fn is_alive(&self) -> bool {
        self.is_reached()
            || matches!(
                self,
                Self::Silent { .. } | Self::Unreachable { has_peer_contact: true, .. }
            )
    }

    /// Whether its process is taken to be running, even if it does not count toward quorum.
    pub fn is_running(&self) -> bool {
        self.is_alive() || matches!(self, Self::NotReady { .. })
    }

    /// Whether polling has not yet shown if it is running.
    pub fn is_undecided(&self) -> bool {
        matches!(self, Self::NotPolled | Self::Silent { .. })
    }

    /// Whether it is confirmed down. Only such members count as evidence of a lost quorum.
    pub fn is_gone(&self) -> bool {
        matches!(self, Self::Dead { .. } | Self::Hung { .. })
    }

    /// Whether it may be removed or replaced: it is confirmed down, lost, or never started.
    pub fn is_removable(&self) -> bool {
        self.is_gone() || matches!(self, Self::Lost { .. } | Self::NeverStarted)
    }

    /// How long it has not been responding.
    pub fn silence(&self) -> Option<Duration> {
        match self {
            Self::Silent { since }
            | Self::Dead { since }
            | Self::Hung { since }
            | Self::NotReady { since }
            | Self::Lost { since }
            | Self::Unreachable { since, .. } => Some(*since),
            _ => None,
        }
    }
}

/// The problem of a responding member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "fault", rename_all = "snake_case")]
pub enum Fault {
    NoLeader,
    /// An alarm is raised for the member.
    Alarm {
        alarm: AlarmKind,
    },
    ReadsFail {
        /// A lower-case description of the problem.
        reason: String,
    },
}

impl Fault {
    pub fn label(&self) -> &str {
        match self {
            Self::NoLeader => "no leader",
            Self::Alarm { alarm } => alarm.label(),
            Self::ReadsFail { .. } => "reads fail",
        }
    }
}

/// Why a responding server cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Refusal {
    CertificateExpired,
    /// The server certificate is not signed by a trusted CA.
    CertificateUntrusted,
    /// The server certificate does not match the host name.
    CertificateName,
    OurCertificateExpired,
    /// The server requires a client certificate, and ours is missing or from another CA.
    OurCertificateRefused,
    /// The server requires TLS, but the endpoint is plain HTTP.
    SpeaksTls,
    /// The server does not use TLS, but the endpoint is HTTPS.
    SpeaksPlain,
    WrongPassword,
    /// Authentication is enabled, and no user was given.
    LoginNeeded,
    /// The user lacks the permission.
    NotAllowed,
    /// The endpoint is the peer port.
    PeerPort,
    /// Some other service is listening there.
    NotEtcd,
    /// Any other server error.
    Other,
}

impl Refusal {
    /// A short description for display.
    pub fn label(self) -> &'static str {
        match self {
            Self::CertificateExpired => "server certificate has expired",
            Self::CertificateUntrusted => "server certificate is not trusted",
            Self::CertificateName => "server certificate does not match the host name",
            Self::OurCertificateExpired => "client certificate has expired",
            Self::OurCertificateRefused => "client certificate is missing or rejected",
            Self::SpeaksTls => "server requires TLS",
            Self::SpeaksPlain => "server does not use TLS",
            Self::WrongPassword => "wrong user or password",
            Self::LoginNeeded => "authentication required",
            Self::NotAllowed => "permission denied",
            Self::PeerPort => "endpoint is a peer port",
            Self::NotEtcd => "not an etcd server",
            Self::Other => "server error",
        }
    }

    /// How to fix it, as a full sentence.
    pub fn advice(self) -> &'static str {
        match self {
            Self::CertificateExpired => {
                "Renew the server certificate. Until then, --insecure-skip-tls-verify skips the check."
            }
            Self::CertificateUntrusted => {
                "Pass the CA that signed it with --cacert. If the CA was rotated, use the new file."
            }
            Self::CertificateName => {
                "Use an endpoint whose host name is listed in the certificate."
            }
            Self::OurCertificateExpired => "Renew the client certificate passed with --cert.",
            Self::OurCertificateRefused => {
                "Pass a client certificate signed by the cluster's CA with --cert and --key."
            }
            Self::SpeaksTls => "Use https:// in the endpoint, and pass the CA with --cacert.",
            Self::SpeaksPlain => "Use http:// in the endpoint.",
            Self::WrongPassword => "Check --user and the password.",
            Self::LoginNeeded => {
                "Authentication is enabled. Pass --user with a password, or a client certificate."
            }
            Self::NotAllowed => {
                "Pass a --user whose roles allow this request. The root user has all permissions."
            }
            Self::PeerPort => {
                "Use the client port (usually 2379) instead of the peer port (usually 2380)."
            }
            Self::NotEtcd => "Check --endpoints: another program is listening on that port.",
            Self::Other => "Check the member's log.",
        }
    }
}

/// One address of a member and the result of polling it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Address {
    pub url: String,
    pub origin: Origin,
    pub contact: Contact,
}

/// A URL that only one member advertises, and the other member that responds there.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Misdirected {
    pub url: String,
    pub responder: MemberId,
}

/// Where an address comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// Configured by the operator. It may be a tunnel or a load balancer.
    #[serde(rename = "configured", alias = "given")]
    Given,
    /// One of the member's advertised client URLs.
    Advertised,
    /// The host of a peer URL, combined with the client port.
    PeerHost,
}

/// The result of polling an address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "contact", rename_all = "snake_case")]
pub enum Contact {
    NotPolled,
    #[serde(rename = "responding")]
    Answers,
    /// The member does not respond there, or denies access.
    Fails {
        failure: Failure,
        /// A lower-case description of the problem.
        reason: String,
        /// The time since the first of the consecutive failures.
        #[serde(rename = "seconds", with = "span")]
        since: Duration,
    },
}

impl Contact {
    /// The error, if the address's host name does not resolve.
    pub fn failed_lookup(&self) -> Option<&str> {
        match self {
            Self::Fails { reason, .. } if quorate_net::is_lookup_failure(reason) => Some(reason),
            _ => None,
        }
    }
}

/// Kinds of failure, each of which implies something different about the member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Failure {
    ConnectionRefused,
    /// The connection is accepted, but no response follows.
    NoAnswer,
    /// No connection: no route, an unknown host name, or a timeout.
    NoConnection,
    /// A server responds but denies access.
    Refused(Refusal),
}

/// What one peer reports about a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerReport {
    pub peer: MemberId,
    pub contact: PeerContact,
}

/// A peer that a member's metrics show no connection to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InactivePeer {
    pub peer: MemberId,
    /// A lower bound. It leaves out the time before the peer began to respond here.
    #[serde(rename = "seconds", with = "span")]
    pub since: Duration,
}

/// Whether a peer is in contact with a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "snake_case")]
pub enum PeerContact {
    InContact,
    /// The peer should be receiving messages from it, but is not.
    #[serde(rename = "lost_contact")]
    HasLost {
        /// A lower bound.
        #[serde(rename = "seconds", with = "span")]
        since: Duration,
    },
    /// The peer and the member exchange no messages, or the peer has not been polled since the member stopped
    /// responding.
    #[serde(rename = "unknown")]
    CannotTell,
}
