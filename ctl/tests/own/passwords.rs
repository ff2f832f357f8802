//! A password means the same to `quorate ctl`, its v2 mode, the dashboard and the backup agent.

use crate::lab::Lab;
use std::path::Path;
use std::process::Command;
use testbed::{Printed, programs};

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
    let output = Printed::of(command.args(line.split(' ')));
    let text = output.text().to_lowercase();
    assert!(!text.contains("hunter2"), "{line}: {text}");
    let rejections =
        ["authentication failed", "wrong user or password", "insufficient credentials"];
    if rejections.iter().any(|rejection| text.contains(rejection)) {
        return false;
    }
    // The exit code of `--check` also reflects warnings about the host.
    assert!(output.code == Some(0) || text.contains("1 of 1 alive"), "{line}: {text}");
    true
}

#[test]
fn all_tools_read_a_password_alike() {
    let flags = ["--bcrypt-cost=4", "--enable-v2"];
    let lab = Lab::start(programs::server(), 1, &flags);
    let endpoints = lab.endpoint();
    let add_administrator = |user: &str, password: &str| {
        lab.ok(&["user", "add", user, "--new-user-password", password]);
        lab.ok(&["user", "grant-role", user, "root"]);
    };
    add_administrator("root", "unused");
    for (n, (password, ..)) in CASES.into_iter().enumerate() {
        add_administrator(&format!("user{n}"), password);
    }
    lab.ok(&["auth", "enable"]);

    for (n, (password, value, is_accepted)) in CASES.into_iter().enumerate() {
        let expect = |line: &str, variables: &[(&str, &str)]| {
            let result = logs_in(lab.dir(), line, variables);
            assert_eq!(result, is_accepted, "{value:?} for {password:?}: {line}, {variables:?}");
        };
        let user = format!("user{n}");
        let joined = format!("{user}:{value}");
        let store = lab.dir().join(format!("store{n}"));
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
            std::fs::write(lab.dir().join("password"), value).unwrap();
            let login = format!("--user={user} --password-file=password");
            expect(&format!("{check} {login}"), &[]);
            expect(&format!("{backup} {login}"), &[]);
        }
    }
}
