//! The artifacts, made from the programs under test: the packages on a real Debian, the image under Podman, and the tarball in an
//! empty root.

fn try_release(only: &str) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    crate::xtask(&[
        "release",
        "--dev",
        "--try",
        &format!("--programs={}", testbed::programs::dir().display()),
        "--only",
        only,
        &format!("--to={}", dir.path().display()),
    ]);
}

#[test]
#[ignore = "long"]
fn the_packages_pass_their_trial() {
    try_release("packages");
}

#[test]
#[ignore = "long"]
fn the_tarball_and_the_image_pass_their_trials() {
    try_release("tarball,images");
}
