//! Every command takes the same connection flags, with the same values.

use super::site::{Site, Source, Which};
use super::table::READERS;

const COMMANDS: [&str; 9] = [
    "dashboard",
    "doctor",
    "ctl get key",
    "backup now",
    "backup setup",
    "history",
    "restore-keys",
    "recover",
    "rejoin",
];

/// These do not keep a command from reaching a plain cluster.
const HARMLESS: &str = "--dial-timeout=2 --command-timeout 9s --keepalive-time 30 --keepalive-timeout=1m \
    --max-request-bytes 3000000 --max-recv-bytes=9000000 --insecure-transport --insecure-discovery=true \
    --insecure-skip-tls-verify=false --discovery-srv-name name --local=false";

const OTHERS: &str = "--endpoints a:1,b:2 --cacert ca --cert cert --key key --user root --password-file file \
    --discovery-srv example.invalid --profile name --metrics-urls http://a:3";

#[test]
fn every_command_parses_them_alike() {
    let site = Site::new(&[]);
    for command in COMMANDS {
        site.run(&format!("{command} {HARMLESS} {OTHERS} --help")).ok();
        for (flag, value) in
            [("--dial-timeout", "soon"), ("--max-recv-bytes", "many"), ("--local", "perhaps")]
        {
            site.assert_refuses(&format!("{command} {flag}={value}"), flag);
        }
        site.assert_refuses(&format!("{command} --local --endpoints a:1"), "cannot be combined");
        site.assert_refuses(&format!("{command} --profile missing"), "dashboard.yaml");
    }
}

#[test]
fn every_command_connects_with_them() {
    let site = &Site::new(&[(Source::Flag, Which::Wanted)]).with_own_store();
    std::thread::scope(|scope| {
        for line in READERS.into_iter().chain(["backup now --output json"]) {
            scope.spawn(move || site.assert_uses_wanted(&format!("{line} {HARMLESS}")));
        }
    });
}

#[test]
fn only_etcdctls_users_may_put_a_password_on_the_command_line() {
    let site = Site::new(&[]);
    for command in COMMANDS.into_iter().filter(|it| !["doctor", "ctl get key"].contains(it)) {
        site.assert_refuses(&format!("{command} --user root:secret"), "can see a secret");
    }
}
