//! Installs what the selected tests need, and remembers what this host cannot provide.

use anyhow::{Result, ensure};

use super::needs::Need;
use super::network;
use crate::{
    check, clients, etcd_suites, fuzz, hosts, prerequisites, reference, release, released, repo,
    simulate, stores,
};

/// The needs that this run has tried to meet, each with the reason if it could not.
#[derive(Default)]
pub struct Provisions(Vec<(Need, Option<String>)>);

/// Why a need was not met.
enum Obstacle {
    /// The host lacks root, a program or a toolchain.
    Missing(String),
    /// The installation failed, although the host has the required tools.
    Failed(anyhow::Error),
}

impl Provisions {
    /// Prints what will be downloaded, installs the needs in order, and records those that cannot be met.
    pub fn provide(&mut self, needs: &[Need]) -> Result<()> {
        let mut needs = needs.to_vec();
        needs.retain(|need| self.0.iter().all(|(tried, _)| tried != need));
        let downloads: Vec<_> = needs.iter().copied().filter_map(describe).collect();
        if !downloads.is_empty() {
            println!("test: installing these into {}, unless cached:", repo::cache_dir().display());
            println!("  {}", downloads.join("\n  "));
        }
        let programs = needs.iter().filter_map(|need| match need {
            Need::Program(program) => Some(*program),
            _ => None,
        });
        let mut apt_result = Ok(());
        if prerequisites::can_install() {
            apt_result = prerequisites::install("test", &Vec::from_iter(programs));
        }
        let is_ci = std::env::var("CI").is_ok_and(|value| value == "true");
        apt_result.and(self.meet_all(&needs, is_ci, meet))
    }

    /// Continues after an obstacle, so that the tests with other needs can run.
    fn meet_all(
        &mut self,
        needs: &[Need],
        is_ci: bool,
        meet: impl Fn(Need) -> Result<(), Obstacle>,
    ) -> Result<()> {
        let mut failures = Vec::new();
        for &need in needs {
            let reason = match self.obstacle(need.requires()) {
                Some(reason) => Some(reason.to_owned()),
                None => match meet(need) {
                    Ok(()) => None,
                    Err(Obstacle::Missing(what)) => {
                        println!("test: this host lacks {what}");
                        failures
                            .extend(is_ci.then(|| format!("CI may not skip for lack of {what}")));
                        Some(format!("needs {what}"))
                    }
                    Err(Obstacle::Failed(error)) => {
                        failures.push(format!("{error:#}"));
                        Some("a prerequisite failed to install".to_owned())
                    }
                },
            };
            self.0.push((need, reason));
        }
        ensure!(failures.is_empty(), "{}", failures.join("\n"));
        Ok(())
    }

    pub fn has_met(&self, need: Need) -> bool {
        self.0.contains(&(need, None))
    }

    /// Why a test with these needs cannot run.
    pub fn obstacle(&self, needs: &[Need]) -> Option<&str> {
        let mut tried = self.0.iter().filter(|(need, _)| needs.contains(need));
        tried.find_map(|(_, reason)| reason.as_deref())
    }
}

/// Names a need that is installed into the cache, with its cost.
fn describe(need: Need) -> Option<String> {
    Some(match need {
        Need::Root | Need::Program(_) | Need::Platform(_) => return None,
        Need::Etcd(version) => format!("etcd {version} ({})", reference::recipe(version)),
        Need::S3Server => "the S3 server versitygw (a Go build of a few minutes)".into(),
        Need::Hosts => "Kubernetes and a Debian system (about 1 GB; installs debootstrap)".into(),
        Need::Prometheus => "Prometheus (two Debian packages, unpacked only)".into(),
        Need::EtcdSuites => "etcd's own tests (a Go build of a few minutes)".into(),
        Need::Fuzzers => "the fuzzers (a cargo build of a few minutes)".into(),
        Need::PlantedBugs => {
            "a simulator with planted bugs (a cargo build of a few minutes)".into()
        }
        Need::Released(program) => {
            format!("the latest release's {program} (a cargo build of a few minutes)")
        }
        Need::Policies => "cargo-deny and actionlint (from conda-forge)".into(),
        Need::PackageTrial => {
            "a Debian system (400 MB; installs podman and the package linters)".into()
        }
        Need::Client(client) => {
            format!("the client {} ({})", client.name(), clients::recipe(client))
        }
    })
}

fn meet(need: Need) -> Result<(), Obstacle> {
    let (installed, toolchain): (_, &[&str]) = match need {
        Need::Root if network::is_isolated() => return Ok(()),
        Need::Root => return Err(Obstacle::Missing("root".into())),
        Need::Program(program) if program.is_present() => return Ok(()),
        Need::Program(program) => {
            return Err(Obstacle::Missing(format!("the package {}", program.package)));
        }
        Need::Platform(platform) => {
            return platform.install().map_err(|error| {
                println!("test: {error:#}");
                Obstacle::Missing(format!("the Rust target {}", platform.target()))
            });
        }
        Need::Etcd(version) => {
            (reference::ensure(version, false).map(drop), reference::toolchain(version))
        }
        Need::S3Server => (stores::run(&Default::default()), &["go"]),
        Need::Hosts => (hosts::run(&Default::default()), &["micromamba", "debootstrap"]),
        Need::Prometheus => (clients::ensure_prometheus(false), reference::DEBIAN_TOOLCHAIN),
        Need::EtcdSuites => (etcd_suites::prepare(), &["go"]),
        Need::Fuzzers => (fuzz::build().map(drop), &[]),
        Need::PlantedBugs => (simulate::build_planted(false).map(drop), &[]),
        Need::Released(program) => (released::ensure(program), &[]),
        Need::Policies => (check::install_policy_tools().map(drop), &["micromamba"]),
        Need::PackageTrial => (release::prepare_trial().map(drop), &["apt-get", "micromamba"]),
        Need::Client(client) => (clients::ensure(client, false), &[clients::toolchain(client)]),
    };
    // The toolchain matters only after a failure: a cached build needs none, and Go can be downloaded.
    installed.map_err(|error| match toolchain.iter().find(|tool| !repo::has_program(tool)) {
        Some(tool) => {
            println!("test: {error:#}");
            Obstacle::Missing((*tool).to_owned())
        }
        None => Obstacle::Failed(error),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const ETCD: Need = Need::Etcd(testbed::Version::V3_7_4);
    const NEEDS: &[Need] = &[Need::Root, Need::Hosts, ETCD];

    fn without_root(need: Need) -> Result<(), Obstacle> {
        assert_ne!(need, Need::Hosts, "installed, although no test can use it");
        if need == Need::Root { Err(Obstacle::Missing("root".into())) } else { Ok(()) }
    }

    #[test]
    fn a_missing_prerequisite_skips_only_the_tests_that_need_it() {
        let mut provisions = Provisions::default();
        provisions.meet_all(NEEDS, false, without_root).unwrap();
        assert_eq!(provisions.obstacle(&[ETCD, Need::Hosts]), Some("needs root"));
        assert_eq!(provisions.obstacle(&[ETCD]), None);
    }

    #[test]
    fn ci_fails_only_if_a_prerequisite_is_missing() {
        assert!(Provisions::default().meet_all(NEEDS, true, without_root).is_err());
        assert!(Provisions::default().meet_all(NEEDS, true, |_| Ok(())).is_ok());
    }

    #[test]
    fn a_failed_installation_fails_outside_ci_too() {
        let mut provisions = Provisions::default();
        let fail = |_| Err(Obstacle::Failed(anyhow::anyhow!("syntax error")));
        assert!(provisions.meet_all(&[ETCD, Need::S3Server], false, fail).is_err());
        assert!(provisions.obstacle(&[Need::S3Server]).is_some());
    }
}
