//! Finds, stops, starts and probes a host's Kubernetes control plane: the static pods that kubeadm
//! creates.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_client::{Config, Tls, http_get};
use quorate_host::installation::{Control, Installation};
use serde::{Deserialize, Serialize};

use crate::error::Result;
use crate::supervisor::{Commands, static_pod, systemd};

const MANIFESTS: &str = "/etc/kubernetes/manifests";
const API_SERVER: &str = "kube-apiserver.yaml";
const CONTROLLERS: [&str; 2] = ["kube-controller-manager.yaml", "kube-scheduler.yaml"];
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlPlane {
    pub api_server: PathBuf,
    pub controllers: Vec<PathBuf>,
    /// The API server's `--etcd-servers`.
    pub etcd_servers: Vec<String>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum ControlPlaneAction {
    Stop,
    StartApiServer,
    Probe,
    /// Also restarts the kubelet.
    StartControllers,
}

impl ControlPlane {
    pub fn find(installation: Option<&Installation>) -> Result<Option<Self>> {
        let directory = match installation.map(|installation| &installation.control) {
            Some(Control::StaticPod { manifest }) => manifest.parent(),
            _ => None,
        };
        let directory = directory.unwrap_or(Path::new(MANIFESTS));
        let existing = |name: &str| {
            Some(directory.join(name))
                .filter(|manifest| static_pod::active_or_parked_path(manifest).exists())
        };
        let Some(api_server) = existing(API_SERVER) else { return Ok(None) };
        let servers = static_pod::read(&api_server)?.flag("etcd-servers").unwrap_or_default();
        Ok(Some(Self {
            api_server,
            controllers: CONTROLLERS.into_iter().filter_map(existing).collect(),
            etcd_servers: quorate_input::split_list(&servers).map(str::to_owned).collect(),
        }))
    }

    /// In the order in which they are started.
    fn manifests(&self) -> Vec<PathBuf> {
        [&self.api_server].into_iter().chain(&self.controllers).cloned().collect()
    }

    pub fn commands(&self) -> Vec<Commands> {
        self.manifests().iter().map(|manifest| static_pod::commands_for(manifest)).collect()
    }

    /// `Ok(Some(_))` describes a non-fatal problem: the API server is not ready, or the kubelet
    /// could not be restarted.
    pub(crate) fn perform(&self, action: ControlPlaneAction) -> Result<Option<String>> {
        match action {
            ControlPlaneAction::Stop => static_pod::stop(&self.manifests()).map(|()| None),
            ControlPlaneAction::StartApiServer => {
                static_pod::start(&self.api_server).map(|()| None)
            }
            ControlPlaneAction::Probe => self.probe(),
            ControlPlaneAction::StartControllers => {
                self.controllers.iter().try_for_each(|manifest| static_pod::start(manifest))?;
                let restarted = systemd::systemctl(&["try-restart"], static_pod::KUBELET);
                Ok(restarted.err().map(|error| format!("restart the kubelet yourself: {error}")))
            }
        }
    }

    /// Returns why the API server is not ready. `/readyz` includes a read from etcd.
    fn probe(&self) -> Result<Option<String>> {
        let pod = static_pod::read(&self.api_server)?;
        let address = match pod.flag("bind-address").as_deref() {
            None | Some("0.0.0.0" | "::") => quorate_net::loopback_address().to_string(),
            Some(ip) => ip.to_owned(),
        };
        let address = if address.contains(':') { format!("[{address}]") } else { address };
        let port = pod.flag("secure-port").unwrap_or_else(|| "6443".to_owned());
        let url = format!("https://{address}:{port}");
        // Like the kubelet's probe, this does not verify the server. The second attempt sends a client
        // certificate, in case anonymous access is disabled.
        let file = |flag| pod.flag(flag).map(PathBuf::from).filter(|path| path.exists());
        let (cert, key) =
            file("kubelet-client-certificate").zip(file("kubelet-client-key")).unzip();
        let mut status = 0;
        for (cert, key) in [(None, None), (cert, key)] {
            let tls = Tls { cert, key, skip_verify: true, ..Tls::default() };
            let config = Config { tls: Some(tls), ..Config::default() };
            let request = http_get(&config, &url, "/readyz", PROBE_TIMEOUT);
            match tokio::runtime::Handle::current().block_on(request) {
                Ok(response) if response.status == 200 => return Ok(None),
                Ok(response) => status = response.status,
                Err(error) => return Ok(Some(error.to_string())),
            }
        }
        Ok(Some(format!("{url}/readyz returns HTTP {status}")))
    }
}
