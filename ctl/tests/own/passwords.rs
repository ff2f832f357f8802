//! A password means the same to `quorate ctl`, its v2 mode, the dashboard and the backup agent.

use super::ctl_ok;
use std::path::Path;
use std::process::Command;
use testbed::{Cluster, programs};

/// A user's password, the value that the tools get, and whether they log in with it.
const CASES: [(&str, &str, bool); 8] = [
    ("hunter2", "hunter2\n", true),
    ("hunter2", "\u{feff}hunter2\r\n", true),
    ("hunter2\n", "hunter2\n", true),
    ("\u{feff}hunter2", "\u{feff}hunter2\n", true),
    ("\"hunter2\" ", "\"hunter2\" \r", true),
    ("hunter2", "hunter2 \n", false),
    ("hunter2", "\"hunter2\"", false),
    ("hunter2\n", "hunter2", false),
];

/// Runs `quorate` in `dir`. Panics if it prints the password, or fails for another reason.
fn logs_in(dir: &Path, line: &str, variables: &[(&str, &str)]) -> bool {
    let mut command = Command::new(programs::quorate());
    command.env_clear().env("HOME", dir).envs(variables.iter().copied()).current_dir(dir);
    let output = command.args(line.split(' ')).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).to_lowercase();
    assert!(!text.contains("hunter2"), "{line}: {text}");
    let rejections =
        ["authentication failed", "wrong user or password", "insufficient credentials"];
    if rejections.iter().any(|rejection| text.contains(rejection)) {
        return false;
    }
    // The exit code of `--check` also reflects warnings about the host.
    assert!(output.status.success() || text.contains("1 of 1 alive"), "{line}: {text}");
    true
}

#[test]
fn all_tools_read_a_password_alike() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--bcrypt-cost=4", "--enable-v2"];
    let cluster = Cluster::launch(programs::server(), dir.path(), 1, &flags);
    let endpoints = format!("--endpoints={}", cluster.client_urls()[0]);
    let add_administrator = |user: &str, password: &str| {
        ctl_ok(&[&endpoints, "user", "add", user, "--new-user-password", password]);
        ctl_ok(&[&endpoints, "user", "grant-role", user, "root"]);
    };
    add_administrator("root", "unused");
    for (n, (password, ..)) in CASES.into_iter().enumerate() {
        add_administrator(&format!("user{n}"), password);
    }
    ctl_ok(&[&endpoints, "auth", "enable"]);

    for (n, (password, value, is_accepted)) in CASES.into_iter().enumerate() {
        let expect = |line: &str, variables: &[(&str, &str)]| {
            let result = logs_in(dir.path(), line, variables);
            assert_eq!(result, is_accepted, "{value:?} for {password:?}: {line}, {variables:?}");
        };
        let user = format!("user{n}");
        let joined = format!("{user}:{value}");
        let store = dir.path().join(format!("store{n}"));
        std::fs::create_dir(&store).unwrap();
        let backup = format!("backup now {endpoints} --store={}", store.display());
        let check = format!("--check {endpoints}");

        let separate = [("ETCDCTL_USER", user.as_str()), ("ETCDCTL_PASSWORD", value)];
        let together = [("ETCDCTL_USER", joined.as_str())];
        for variables in [&separate[..], &together[..]] {
            expect(&format!("ctl {endpoints} put k v"), variables);
            expect(&check, variables);
            expect(&backup, variables);
        }
        let own = [("QUORATE_BACKUP_USER", user.as_str()), ("QUORATE_BACKUP_PASSWORD", value)];
        expect(&backup, &own);
        let v2 = [("ETCDCTL_API", "2"), ("ETCDCTL_USERNAME", joined.as_str())];
        expect(&format!("ctl {endpoints} set k v"), &v2);
        // The first line of a file cannot contain a line feed.
        if !password.contains('\n') {
            std::fs::write(dir.path().join("password"), value).unwrap();
            let login = format!("--user={user} --password-file=password");
            expect(&format!("{check} {login}"), &[]);
            expect(&format!("{backup} {login}"), &[]);
        }
    }
}
