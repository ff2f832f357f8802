//! Benchmarks creating and listing ConfigMaps through a real kube-apiserver. Only the members' costs are counted.

use anyhow::{Result, ensure};
use testbed::{ApiServer, kubernetes_dir};

use super::action::Action;
use super::deployment::{Deployment, Layout};
use super::phase::Phase;
use super::round::Round;

const LISTS: u32 = 3;
const FLAGS: [&str; 2] = [
    // Otherwise the API server answers lists from its memory, and the cluster does nothing.
    "--watch-cache-sizes=configmaps#0",
    // Otherwise the API server may reject requests at saturation.
    "--enable-priority-and-fairness=false",
];

pub fn run(round: &mut Round<'_>) -> Result<()> {
    if !round.options.selects_any(&[Phase::ApiCreate, Phase::ApiList, Phase::ApiListUnpaged]) {
        return Ok(());
    }
    ensure!(kubernetes_dir().exists(), "kube-apiserver is missing. Run `cargo xtask hosts` first");
    let mut deployment = Deployment::start(round, Layout::Production)?;
    let api_server = ApiServer::start(&deployment.dir.path().join("api"), &flags(&deployment))?;
    let view = api_server.kubeconfig.kubectl(&["config", "view", "--flatten", "--output=json"])?;
    let load = &mut deployment.generator;
    load.perform(&Action::ApiConnect { kubeconfig: serde_json::from_str(&view)? })?;
    // The API server is the bottleneck, so creating all objects would take minutes.
    let count = round.options.measured_objects().div_ceil(4);
    round.require(Phase::ApiCreate, || load.perform(&Action::ApiCreate { count }))?;
    for (phase, paged) in [(Phase::ApiList, true), (Phase::ApiListUnpaged, false)] {
        round.measure(phase, |_| load.perform(&Action::ApiList { count: LISTS, paged }))?;
    }
    Ok(())
}

fn flags(deployment: &Deployment) -> Vec<String> {
    let mut flags = FLAGS.map(str::to_owned).to_vec();
    flags.push(format!("--etcd-servers={}", deployment.cluster.client_urls().join(",")));
    flags.extend(deployment.tls_flags.iter().map(|flag| {
        flag.replace("--cacert=", "--etcd-cafile=")
            .replace("--cert=", "--etcd-certfile=")
            .replace("--key=", "--etcd-keyfile=")
    }));
    flags
}
