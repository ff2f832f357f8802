//! `check disk` on real directories.

use crate::lab::ctl;
use serde_json::Value;

#[test]
#[ignore = "long"]
fn a_disk_is_measured_and_left_as_it_was() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let output = ctl(&["check", "disk", "-w", "json", dir.path().to_str().unwrap()]);
    let report: Value = serde_json::from_str(&output.stdout).unwrap();
    let [median, p99, slowest] = ["medianSeconds", "p99Seconds", "slowestSeconds"]
        .map(|name| report[name].as_f64().unwrap());
    assert!(0.0 < median && median <= p99 && p99 <= slowest, "{report}");
    assert_eq!(report["pass"], p99 <= 0.01 && report["inMemory"] == false);
    assert_eq!(report["pass"], output.code == Some(0));
    assert_eq!(dir.path().read_dir().unwrap().count(), 0);
}

#[test]
fn memory_and_a_missing_directory_do_not_pass() {
    ctl(&["check", "disk", "/no/such/dir"])
        .assert_exit(6, "/no/such/dir: no such file or directory");

    let output = ctl(&["check", "disk", "/dev/shm"]);
    let text = output.stdout;
    assert!(text.starts_with("FAIL: /dev/shm is in memory\n"), "{text}");
    assert_eq!((text.lines().count(), output.code), (3, Some(1)));
}
