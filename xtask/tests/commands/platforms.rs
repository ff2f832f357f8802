//! Clippy on the tools for the other systems that they support.

#[test]
#[ignore = "long"]
fn the_tools_compile_for_macos() {
    crate::xtask(&["check", "--platform=macos"]);
}
