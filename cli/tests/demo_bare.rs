//! Runs `quorate demo` where it has little else: after the README's installation, with etcd in place of Quorate's server, and in
//! an empty root.

#[path = "demo/traces.rs"]
mod traces;

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output};

use testbed::{Version, docs, output, programs, reference, shell_blocks};

use traces::{assert_all_steps_passed, assert_nothing_left};

/// `cp` makes the copy: a file that this process has open for writing could not be executed.
fn copy(file: &Path, dir: &Path) {
    output(Command::new("cp").arg(file).arg(dir)).expect("a copy");
}

/// The programs under test stand in for the result of `cargo xtask build`.
#[test]
fn the_readmes_steps_install_the_demo_and_the_plugin() {
    let steps = shell_blocks(&docs::read("README.md"), "Install").remove(0).commands;
    assert!(docs::read("docs/install.md").contains(&steps), "the manual has other steps");
    let (build, install) = steps.split_once('\n').unwrap();
    assert_eq!(build, "cargo xtask build");
    let bin = tempfile::tempdir().unwrap();
    let install = install
        .replace("sudo ", "")
        .replace("target/release", &programs::dir().to_string_lossy())
        .replace("/usr/local/bin", &bin.path().to_string_lossy());
    output(Command::new("sh").args(["-ec", &install])).unwrap();

    let help = output(Command::new(bin.path().join("kubectl-quorate")).arg("--help")).unwrap();
    assert!(help.contains("kubectl quorate"), "{help}");
    let temp_dir = tempfile::tempdir().unwrap();
    let mut demo = Command::new(bin.path().join("quorate"));
    demo.args(["demo", "--headless", "1"]).env("TMPDIR", temp_dir.path()).env("PATH", bin.path());
    let printed = assert_all_steps_passed(&demo.output().unwrap());
    assert!(printed.contains("3 members of quorate-server"), "{printed}");
}

fn run_with_etcd(version: Version) {
    let etcd = reference(version, "etcd");
    let dir = tempfile::tempdir().expect("a directory");
    let temp_dir = tempfile::tempdir().expect("a directory");
    copy(programs::quorate(), dir.path());
    let mut demo = Command::new(dir.path().join("quorate"));
    demo.args(["demo", "--headless", "1"]).env("TMPDIR", temp_dir.path());
    demo.env("PATH", etcd.parent().expect("a directory"));
    let printed = assert_all_steps_passed(&demo.output().expect("the demo starts"));
    assert!(printed.contains("3 members of etcd"), "{printed}");
    assert_nothing_left(temp_dir.path());
}

#[test]
fn the_newest_etcd_is_enough() {
    run_with_etcd(Version::V3_7_4);
}

#[test]
#[ignore = "long"]
fn older_releases_of_etcd_are_enough() {
    run_with_etcd(Version::V3_5_37);
    run_with_etcd(Version::V3_4_23);
}

/// Runs the demo as an ordinary user without variables, in `root`, with only a loopback interface. `setup` runs before.
fn run_in_root(root: &Path, setup: &[&str]) -> Output {
    let demo =
        r#"exec env -i "$(command -v chroot)" --userspec=4711:4711 . /quorate demo --headless 10"#;
    let mut unshare = Command::new("unshare");
    unshare.args(["--mount", "--net", "sh", "-ec", &[setup, &[demo]].concat().join("\n")]);
    unshare.current_dir(root).output().expect("unshare starts")
}

#[test]
fn an_empty_root_is_enough_for_an_ordinary_user() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path();
    fs::set_permissions(root, Permissions::from_mode(0o755)).unwrap();
    for program in ["quorate", "quorate-server"].map(programs::named) {
        copy(&program, root);
        // A release's programs are static, and ldd then lists nothing.
        let libraries = Command::new("ldd").arg(&program).output().unwrap().stdout;
        let libraries = String::from_utf8(libraries).unwrap();
        for library in libraries.split_whitespace().filter(|word| word.starts_with('/')) {
            output(Command::new("cp").args(["--parents", library]).arg(root)).unwrap();
        }
    }
    let needs = [
        ("needs /proc", "mkdir -p proc; mount -t proc proc proc"),
        ("needs /dev/null", "mkdir -p dev; : > dev/null; mount --bind /dev/null dev/null"),
        ("cannot create the demo's directory in /tmp", "mkdir -p -m 1777 tmp"),
        ("cannot listen on loopback", "ip link set lo up"),
    ];
    let mut setup = Vec::new();
    for (error, remedy) in needs {
        let errors = String::from_utf8(run_in_root(root, &setup).stderr).unwrap();
        assert!(errors.contains(error) && errors.contains("\nhint: "), "{error} in {errors}");
        setup.push(remedy);
    }
    assert_all_steps_passed(&run_in_root(root, &setup));
    assert_nothing_left(&root.join("tmp"));
}
