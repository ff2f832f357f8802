//! The dependencies' licences and sources, and the hosted workflows.

#[test]
#[ignore = "long"]
fn the_dependencies_and_the_workflows_pass_their_linters() {
    crate::xtask(&["check", "--policies"]);
}
