//! The packaged chart, the image archive and the tarball's plugin, which name each other without any value.

use anyhow::Result;
use serde_json::json;

use crate::mishap::Survivor::Runs;
use crate::mishap::Wipe::Claim;
use crate::release::backup_values;
use crate::{Mishap, Node, Release, Server, Trial};

#[test]
#[ignore = "long"]
fn the_packaged_chart_runs_the_archived_image() -> Result<()> {
    let node = Node::start_with_artifacts()?;
    let mut release = Release::prepare(&node, "packaged", Server::Quorate)?;
    release.chart = node.artifact(&format!("quorate-{}.tgz", env!("CARGO_PKG_VERSION")));
    release.values.as_object_mut().and_then(|values| values.remove("image"));
    release.roll_out(json!({"backup": backup_values(&node, "packaged")}))?;
    let mut trial = Trial::start(release)?;
    for mishap in
        [Mishap::WipeOne(0, Claim), Mishap::WipeAllBut(2, Runs, Claim), Mishap::WipeAll(Claim)]
    {
        trial.suffer(mishap)?;
    }
    trial.finish()
}
