//! Fixes under difficult conditions: a slow follower, a full disk, and a release with a bug.

use std::path::PathBuf;
use std::process::Command;

use crate::lab::{Lab, Server, eventually, free_url};
use crate::operator::{Tool, text};
use crate::staging::space::{fill, small_quota};

/// The command that `doctor` prints for the NOSPACE alarm.
fn nospace_fix(lab: &Lab) -> String {
    eventually("the remedy", || {
        let diagnosis = lab.diagnose(Tool::Doctor);
        let alarm = diagnosis.findings().iter().find(|finding| finding["rule"] == "alarm");
        let command = alarm
            .map(|alarm| &alarm["remedies"][0]["commands"][0])
            .filter(|command| command.is_string());
        command.map(|command| text(command).to_owned()).ok_or_else(|| diagnosis.summary())
    })
}

/// `m2` is the first to be defragmented, and needs several seconds longer than the others to compact.
#[test]
#[ignore = "long"]
fn nospace_recovery_waits_for_a_slow_compaction() {
    for &server in testbed::thorough(&[Server::Etcd37][..], &[Server::Etcd37, Server::Quorate]) {
        let mut lab = Lab::new(server);
        lab.lay_out(3, "http", &small_quota(&lab));
        lab.member("m2").set("compaction-batch-limit", 10);
        lab.member("m2").set("compaction-sleep-interval", "500ms");
        lab.start_all();
        lab.elect(0);
        lab.endpoints = vec![lab.members[0].client_url.clone()];
        fill(&lab, |_| "/one-key".into());
        let fix = nospace_fix(&lab);
        lab.follow(&[&fix]);
        lab.assert_writable();
        assert!(lab.status(1).db_size < 2 << 20, "{server:?}: {:?}", lab.status(1));
    }
}

/// A small file system. It needs root.
struct Tmpfs(PathBuf);

impl Drop for Tmpfs {
    fn drop(&mut self) {
        drop(Command::new("umount").arg("--lazy").arg(&self.0).status());
    }
}

#[test]
#[ignore = "long"]
fn a_disk_too_full_to_defragment_is_explained() {
    let mut lab = Lab::new(Server::Etcd37);
    lab.lay_out(1, "http", &small_quota(&lab));
    let disk = Tmpfs(lab.members[0].data_dir.clone());
    let dir = disk.0.display();
    lab.shell(&format!("mkdir {dir} && mount -t tmpfs -o size=200m,mode=700 none {dir}"));
    lab.start_all();
    fill(&lab, |n| format!("/key/{}", n % 80));
    lab.shell(&format!("cat /dev/zero >{dir}/filler; truncate --size=-1M {dir}/filler"));
    let error = lab.try_shell(&nospace_fix(&lab)).unwrap_err();
    assert!(error.contains("m1 needs up to") && error.contains("of free disk space"), "{error}");
    lab.shell(&format!("rm {dir}/filler"));
    let fix = nospace_fix(&lab);
    lab.follow(&[&fix]);
    lab.assert_writable();
}

/// Where the update is blocked, the unguarded one shows why.
#[test]
fn a_learner_is_updated_only_if_it_stays_a_learner() {
    for server in Server::ALL {
        let mut lab = Lab::new(server);
        lab.cluster(1, &[]);
        lab.endpoints = lab.client_urls();
        lab.add_member(true, &[]);
        let cluster = lab.client(0).cluster();
        let learner = || {
            let members = lab.runtime.block_on(cluster.member_list()).unwrap().members;
            members.into_iter().find(|member| member.is_learner)
        };
        let (id, url) = (format!("{:x}", learner().unwrap().id), free_url("http"));
        let update = ["member", "update", &id, "--peer-urls", &url];
        let guarded = lab.ctl(&update).arg("--guarded").output().unwrap();
        if server == Server::Etcd35 {
            assert!(String::from_utf8_lossy(&guarded.stderr).contains("as a voter"), "{guarded:?}");
            assert_ne!(learner().unwrap().peer_ur_ls, [url.as_str()]);
            assert!(lab.ctl(&update).output().unwrap().status.success());
            assert_eq!(learner(), None);
        } else {
            assert_eq!(learner().unwrap().peer_ur_ls, [url], "{guarded:?}");
        }
    }
}
