//! What each test needs besides the workspace's binaries. A run installs only what its tests need,
//! and skips the tests whose needs this host cannot meet. A test need not list releases of etcd, because it asks for them when it
//! runs: see [`testbed::reference`].

use testbed::{Client, Version};

use crate::check::Platform;
use crate::prerequisites::{PIP, Prerequisite};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// Permission to create namespaces and mounts.
    Root,
    Program(Prerequisite),
    Etcd(Version),
    S3Server,
    /// The Debian system that the test hosts boot, and the Kubernetes binaries.
    Hosts,
    Prometheus,
    Client(Client),
    EtcdSuites,
    Fuzzers,
    PlantedBugs,
    /// A program of the latest release.
    Released(&'static str),
    PackageTrial,
    /// The tools of `cargo xtask check --policies`.
    Policies,
    /// The standard library for another system.
    Platform(Platform),
}

const fn program(program: &'static str, package: &'static str, why: &'static str) -> Need {
    Need::Program(Prerequisite { program, package, why })
}

const AGE: Need = program("age", "age", "decrypting a backup without the agent");
const CFSSL: Need = program("cfssl", "golang-cfssl", "making certificates as its users do");
const CPP: Need = program("c++", "build-essential", "building the fuzzers");
const DPKG: Need = program("dpkg-deb", "dpkg", "building and reading the .deb");
const FAKETIME: Need = program("faketime", "faketime", "simulating a wrong clock");
const GIT: Need = program("git", "git", "listing the files to check");
const JAVAC: Need = program("javac", "default-jdk-headless", "the jetcd client");
const MAVEN: Need = program("mvn", "maven", "downloading jetcd");
const NFT: Need = program("nft", "nftables", "a firewall between network namespaces");
const NODE: Need = program("node", "nodejs", "the Node.js etcd3 client");
const NPM: Need = program("npm", "npm", "downloading the Node.js etcd3 client");
const OPENSSL: Need = program("openssl", "openssl", "an independent TLS implementation");
const PROTOC: Need = program("protoc", "protobuf-compiler", "building the etcd-client crate");
const PROTOS: Need =
    program("/usr/include/google/protobuf/descriptor.proto", "libprotobuf-dev", "protoc's imports");
const RPM: Need = program("rpm", "rpm", "inspecting the .rpm");
const SSH: Need = program("ssh-keygen", "openssh-client", "the test hosts' keys");
const STRACE: Need = program("strace", "strace", "simulating a hung disk");
const TMUX: Need = program("tmux", "tmux", "the dashboard in a real terminal");
const ZSTD: Need = program("zstd", "zstd", "decompressing a backup without the agent");

/// Small packages that the checks or many suites use.
pub const BASIC: &[Need] = &[
    DPKG,
    program("curl", "curl", "an independent HTTP client"),
    GIT,
    program("ip", "iproute2", "network namespaces"),
    OPENSSL,
    Need::Program(PIP),
    RPM,
    program("script", "bsdutils", "progress bars on a terminal"),
];

/// A binary, the prefixes of its tests' names, and what those tests need.
const NEEDS: &[(&str, &[&str], &[Need])] = &[
    ("backup-agent/hosts", &[""], &[Need::Hosts, Need::S3Server, Need::Client(Client::Informer)]),
    ("backup-agent/it", &[""], &[Need::S3Server]),
    ("backup-agent/it", &["clients::applications::patroni"], &[Need::Client(Client::Patroni)]),
    ("backup-agent/it", &["clients::applications::the_api", "kubernetes::"], &[Need::Hosts]),
    ("backup-agent/it", &["cluster_choice::"], &[Need::Root]),
    ("backup-agent/it", &["history::a_small_disk"], &[Need::Root]),
    ("backup-agent/it", &["monitoring::"], &[Need::Prometheus, Need::Client(Client::Grafana)]),
    ("backup-agent/it", &["monitoring::files::the_chart"], &[Need::Hosts]),
    ("backup-agent/it", &["planted_faults::a_power_loss"], &[STRACE]),
    ("backup-agent/it", &["pods::"], &[Need::Root]),
    ("backup-agent/it", &["policy::generated::with_released"], &[Need::Released("quorate")]),
    ("backup-agent/it", &["standard_tools::"], &[AGE, ZSTD]),
    ("cluster/lib", &["audit::certificates::tests::only_the_newest"], &[OPENSSL]),
    ("cli/demo_bare", &["an_empty_root"], &[Need::Root]),
    ("ctl/differential", &["discovery::"], &[Need::Root]),
    ("ctl/incidents", &["catalogue::skewed_clock", "catalogue::backup_agent_"], &[FAKETIME]),
    // Most kernels let only root trace a process that is not a child.
    ("ctl/incidents", &["catalogue::slow_disk", "catalogue::stalled_"], &[STRACE, Need::Root]),
    ("ctl/incidents", &["generated::claims::claims_hold"], &[STRACE]),
    (
        "ctl/incidents",
        &[
            "generated::claims::",
            "paging::elections_between_runs",
            "paging::without_flags_on_a_host",
            "reachability::check_without_flags",
            "remedies::a_disk_too_full",
        ],
        &[Need::Root],
    ),
    ("ctl/incidents", &["on_hosts::", "generated::restarts::"], &[Need::Hosts]),
    ("ctl/incidents", &["on_hosts::reports::the_only_members_disk"], &[STRACE]),
    ("ctl/own", &["down::"], &[Need::Hosts]),
    ("ctl/own", &["pages::", "upgrade::data::quorate_needs_to_rename"], &[Need::Root]),
    ("ctl/own", &["upgrade::set_ups::"], &[Need::Hosts]),
    ("host/layouts", &["trust::a_group_may_write"], &[Need::Root]),
    ("kubectl-plugin/cluster_in_pods", &[""], &[Need::Hosts, Need::S3Server, TMUX]),
    ("kubernetes/go_types", &[""], &[Need::Client(Client::KubernetesTypes)]),
    ("server/clients", &["go_3_5"], &[Need::Client(Client::Go35)]),
    ("server/clients", &["go_3_7"], &[Need::Client(Client::Go37)]),
    ("server/clients", &["java"], &[Need::Client(Client::Java)]),
    ("server/clients", &["k3s::"], &[Need::Client(Client::K3s)]),
    ("server/clients", &["kubeadm::"], &[Need::Client(Client::Kubeadm)]),
    ("server/clients", &["kubernetes"], &[Need::Client(Client::Kubernetes)]),
    ("server/clients", &["node"], &[Need::Client(Client::Node)]),
    (
        "server/clients",
        &["python"],
        &[Need::Client(Client::Python), Need::Client(Client::PythonV2)],
    ),
    ("server/clients", &["rust"], &[Need::Client(Client::Rust)]),
    ("server/faults", &["bad_start::full_disk", "catch_up::a_member_without_room"], &[Need::Root]),
    ("server/faults", &["outages::"], &[Need::Root, NFT]),
    ("server/faults", &["partition::"], &[Need::Root]),
    ("server/listeners", &["certificate_names::"], &[Need::Root]),
    ("server/listeners", &["certificates::"], &[Need::Root]),
    ("server/listeners", &["certificates::cases::cfssl"], &[CFSSL]),
    ("server/listeners", &["certificates::cases::kubeadm"], &[Need::Hosts]),
    ("server/listeners", &["conformance::"], &[Need::Client(Client::H2spec)]),
    ("server/operator", &["bootstrap::discovery_through_dns", "dns::"], &[Need::Root]),
    ("server/operator", &["ipv6::"], &[Need::Root, Need::S3Server]),
    ("server/operator", &["resolvers::", "socket_options::", "spellings::"], &[Need::Root]),
    ("server/operator", &["serving_threads::a_hung_disk"], &[STRACE, Need::Root]),
    ("server/operator", &["upgrade::a_cluster_upgrades"], &[Need::Released("quorate-server")]),
    ("server/takeover", &["interrupted::a_full_disk"], &[Need::Root]),
    ("tui/terminal", &[""], &[TMUX]),
    ("tui/terminal", &["daily_tasks::"], &[Need::Hosts, STRACE]),
    ("tui/terminal", &["one_file::"], &[Need::Hosts]),
    ("xtask/bin", &["release::tests::"], &[DPKG]),
    ("xtask/bin", &["release::tests::rpm_"], &[RPM]),
    ("xtask/bin", &["release::systemd_tests::commands_", "test::record::"], &[GIT]),
    ("xtask/commands", &["bench::", "etcd_"], &[Need::Etcd(Version::V3_7_4)]),
    ("xtask/commands", &["bench::"], &[Need::Client(Client::Load)]),
    ("xtask/commands", &["bench::the_agent", "bench::the_tasks"], &[ZSTD, Need::S3Server]),
    ("xtask/commands", &["bench::the_tasks"], &[TMUX, Need::Root]),
    ("xtask/commands", &["bench::the_api_server"], &[Need::Hosts]),
    ("xtask/commands", &["bench::the_outages"], &[Need::Root, NFT]),
    ("xtask/commands", &["bench::the_slow_disk"], &[Need::Root]),
    ("xtask/commands", &["etcd_"], &[Need::EtcdSuites]),
    ("xtask/commands", &["faults::the_simulator"], &[Need::PlantedBugs]),
    ("xtask/commands", &["fuzz::"], &[Need::Fuzzers]),
    ("xtask/commands", &["policies::"], &[Need::Policies]),
    ("xtask/commands", &["release::"], &[Need::PackageTrial]),
    (
        "xtask/commands",
        &["platforms::the_tools_compile_for_macos"],
        &[Need::Platform(Platform::Macos)],
    ),
];

/// Prefixes of the IDs of tests that use all CPUs or depend on time. A Kubernetes node also has a high CPU weight.
const RUN_ALONE: &[&str] = &[
    "backup-agent/hosts maintenance::journey::benchmark",
    "backup-agent/it recover_edge_cases::a_large_database",
    // These fail on any warning, and a member that other tests starve is really slow.
    "ctl/incidents healthy::",
    "ctl/own doctor::benchmark_",
    "kubectl-plugin/cluster_in_pods",
    "server/clients java",
    "simulator/simulation many_",
    "xtask/commands bench::",
    "xtask/commands etcd_",
    "xtask/commands faults::",
    "xtask/commands fuzz::",
    "xtask/commands platforms::",
];

/// Tests that use a hook of debug builds, or preload a library, which a static program ignores.
const ONLY_DEBUG: &[&str] = &[
    "ctl/incidents catalogue::backup_agent_stopped",
    "ctl/incidents catalogue::skewed_clock",
    "server/faults leases::a_leader_with_a_hung_disk",
    "server/faults leases::a_lock_has_one_holder_when",
    "server/faults membership::a_promotion_does_not_bring_back",
    "server/faults membership::an_update_does_not_bring_back",
    "server/faults raft_logging::a_slow_sync",
    "server/faults sick_member::a_hung_follower",
    "server/faults slow_disk::",
    "server/faults stalled_disk::",
    "tui/terminal panics_",
];
const ONLY_OPTIMISED: &[&str] = &["ctl/own doctor::benchmark_on_one_gib_of_quorate"];

/// What the test with this ID needs.
pub fn of(id: &str) -> Vec<Need> {
    let (binary, test) = id.split_once(' ').unwrap_or_default();
    let rows =
        NEEDS.iter().filter(|(name, tests, _)| *name == binary && starts_with_any(test, tests));
    rows.flat_map(|(_, _, needs)| *needs).copied().collect()
}

/// Why the test cannot run on these programs. Nothing can be installed for it, so CI skips it too.
pub fn other_programs(id: &str, is_optimised: bool) -> Option<&'static str> {
    match is_optimised {
        true => starts_with_any(id, ONLY_DEBUG).then_some("needs debug programs"),
        false => starts_with_any(id, ONLY_OPTIMISED).then_some("needs optimised --programs"),
    }
}

pub fn runs_alone(id: &str) -> bool {
    starts_with_any(id, RUN_ALONE)
}

pub fn starts_with_any(text: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| text.starts_with(prefix))
}

/// These needs and their own needs, once each, in an order in which they can be installed.
pub fn resolve(needs: impl IntoIterator<Item = Need>) -> Vec<Need> {
    let mut resolved = Vec::new();
    for need in needs {
        for next in need.requires().iter().chain([&need]) {
            if !resolved.contains(next) {
                resolved.push(*next);
            }
        }
    }
    resolved
}

impl Need {
    /// What the host must have before this can be installed or used.
    pub fn requires(self) -> &'static [Self] {
        match self {
            Self::Hosts => &[Self::Root, SSH],
            // The trial needs root, and etcd's tests all use the same ports.
            Self::PackageTrial | Self::EtcdSuites => &[Self::Root],
            Self::Client(Client::Informer) => &[Self::Root],
            Self::Fuzzers => &[CPP],
            Self::Client(Client::Java) => &[JAVAC, MAVEN],
            Self::Client(Client::Node) => &[NODE, NPM],
            Self::Client(Client::Rust) => &[PROTOC, PROTOS],
            _ => &[],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_needs_only_its_own_client() {
        let java = [JAVAC, MAVEN, Need::Client(Client::Java)];
        assert_eq!(resolve(of("server/clients java")), java);
        assert_eq!(of("server/clients guide::the_guide_works"), []);
        assert_eq!(of("server/faults java"), []);
    }

    #[test]
    fn shared_needs_are_installed_once() {
        let tests = ["ctl/own upgrade::set_ups::a", "backup-agent/it kubernetes::b"];
        let needs = resolve(tests.into_iter().flat_map(of));
        assert_eq!(needs, [Need::Root, SSH, Need::Hosts, Need::S3Server]);
    }

    /// A client that no row names would never be built.
    #[test]
    fn every_client_is_needed_by_a_test() {
        for &client in Client::ALL {
            let is_needed = NEEDS.iter().any(|(_, _, needs)| needs.contains(&Need::Client(client)));
            assert!(is_needed, "{client:?}");
        }
    }
}
