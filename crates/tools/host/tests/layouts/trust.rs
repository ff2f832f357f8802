//! A process or file that an ordinary user controls is never detected as the host's member.

use crate::fixture::{Fixture, Running, assert_contains};
use crate::kubeadm::{FLAGS, MANIFEST, control_plane};
use crate::units::debian;

const MALLORY: u32 = 4242;

#[test]
fn an_ordinary_users_process_is_ignored() {
    // The second is a setuid program that the user started.
    for uids in [[MALLORY; 4], [MALLORY, 0, 0, 0]] {
        let host = Fixture::running(Running { uids, ..Running::default() });
        assert_contains(&host.error(), "ignored process 500: it belongs neither to root nor");
    }
}

#[test]
fn the_service_accounts_process_is_used() {
    let host = Fixture::running(Running { uids: [113; 4], ..Running::default() });
    assert_eq!(host.single().data_dir, host.path("/srv/default.etcd"));
}

#[test]
fn a_root_process_that_only_calls_itself_etcd_is_not_a_server() {
    let host = Fixture::running(Running { exe: "/usr/bin/sudo", ..Running::default() });
    assert_contains(&host.error(), "no etcd or Quorate member was found");
}

#[test]
fn an_imitation_does_not_become_the_members_process() {
    let command = &format!("etcd {FLAGS}");
    let cgroup = "/system.slice/etcd.service";
    for host in [control_plane(), debian()] {
        host.run(Running { uids: [MALLORY; 4], command, cgroup, ..Running::default() });
        assert_eq!(host.single().pid, None);
    }
}

#[test]
fn files_that_others_can_replace_are_ignored() {
    for (path, mode) in [(MANIFEST, 0o666), ("/etc/kubernetes", 0o777)] {
        let host = control_plane();
        host.chmod(path, mode);
        assert_contains(&host.error(), &format!("other users can write to {path} (mode {mode:o})"));
    }
}

#[test]
fn a_links_target_must_be_trusted_too() {
    let host = debian();
    host.write("/shared/etcd", "ETCD_NAME=linked\n");
    host.link("/etc/default/etcd", "/shared/etcd");
    host.chmod("/shared", 0o1777);
    assert_eq!(host.single().name, "linked");
    host.chmod("/shared", 0o777);
    assert_contains(&host.error(), "ignored /etc/default/etcd: other users can write to /shared");
}

#[test]
fn a_manifest_planted_in_tmp_neither_steers_nor_blocks() {
    let host = control_plane();
    let planted =
        std::fs::read_to_string(host.path(MANIFEST)).unwrap().replace("/var/lib/etcd", "/etc");
    host.rename(MANIFEST, "/root/etcd.yaml");
    host.write("/tmp/etcd.yaml", &planted);
    // Only root can change a file's owner.
    if std::os::unix::fs::chown(host.path("/tmp/etcd.yaml"), Some(MALLORY), None).is_err() {
        host.chmod("/tmp/etcd.yaml", 0o666);
    }
    assert_eq!(host.single().data_dir, host.path("/var/lib/etcd"));
    assert_contains(&host.problems(), "ignored /tmp/etcd.yaml");
}

#[test]
fn a_group_may_write_only_if_all_its_members_are_trusted() {
    let host = control_plane();
    let set_group = |gid| std::os::unix::fs::chown(host.path("/etc/kubernetes"), None, Some(gid));
    set_group(120).expect("root can give a directory to any group");
    host.write("/etc/group", "etcd:x:120:root\n");
    assert_eq!(host.single().name, "cp1");
    host.write("/etc/group", "etcd:x:120:root,mallory\n");
    // 5000 is not a local group.
    for gid in [120, MALLORY, 5000] {
        set_group(gid).unwrap();
        assert_contains(&host.error(), "other users can write to /etc/kubernetes (mode 775)");
    }
}
