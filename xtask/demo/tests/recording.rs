//! Checks the README's recording, and the recorder.

use std::process::Command;

#[test]
#[ignore = "long"]
fn a_new_recording_shows_the_recovery() {
    let image = tempfile::NamedTempFile::new().unwrap();
    let mut recorder = Command::new(env!("CARGO_BIN_EXE_xtask-demo"));
    recorder.arg(image.path()).arg(testbed::programs::quorate()).arg("demo");
    assert!(recorder.status().unwrap().success());
    assert_shows_recovery(&std::fs::read_to_string(image).unwrap());
}

#[test]
fn the_readmes_recording_ends_with_a_healthy_cluster() {
    assert_shows_recovery(&testbed::docs::read("docs/images/demo.svg"));
}

fn assert_shows_recovery(svg: &str) {
    let words = svg.split("</text>").filter_map(|element| element.rsplit('>').next());
    let text = Vec::from_iter(words).join(" ");
    let mut rest = text.as_str();
    for step in [
        "healthy · 3 of 3 alive",
        "R recover",
        "has lost quorum",
        "Recovered in",
        "healthy · 1 of 1 alive",
    ] {
        rest = rest.split_once(step).unwrap_or_else(|| panic!("no {step:?} in {rest}")).1;
    }
    assert!(!text.contains(&*testbed::programs::dir().to_string_lossy()), "{text}");
}
