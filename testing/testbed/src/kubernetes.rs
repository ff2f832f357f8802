//! Real Kubernetes binaries, and an API server on loopback. `cargo xtask hosts` installs the binaries from conda-forge.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::output::output;
use super::wait::wait_for;
use super::{Leaf, Pki, Process, free_ports, reference_home};

/// The Kubernetes release. It is part of the directory name, so that a stale build is never run.
pub const KUBERNETES: &str = "1.34.3";

pub fn kubernetes_dir() -> PathBuf {
    reference_home().join(format!("kubernetes-{KUBERNETES}"))
}

/// The path of a Kubernetes binary such as `kubectl`, or of `helm` or `coredns`.
///
/// # Panics
/// If the binary is missing, so that the test cannot pass without running it.
pub fn kubernetes(program: &str) -> PathBuf {
    let path = kubernetes_dir().join(program);
    assert!(path.exists(), "{} is missing. Run `cargo xtask hosts` first.", path.display());
    path
}

/// An administrator's kubeconfig file.
#[derive(Clone, Debug)]
pub struct Kubeconfig {
    pub path: PathBuf,
}

impl Kubeconfig {
    /// A kubectl command for this cluster, without a subcommand.
    pub fn command(&self) -> Command {
        let mut kubectl = Command::new(kubernetes("kubectl"));
        kubectl.arg("--kubeconfig").arg(&self.path).arg("--request-timeout=30s");
        kubectl.arg("--cache-dir").arg(self.path.with_extension("cache"));
        kubectl
    }

    /// Runs kubectl and returns its stdout.
    pub fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        output(self.command().args(arguments))
    }

    /// Waits until the API server is ready and has created the default namespace.
    pub fn wait_ready(&self) -> Result<()> {
        wait_for("the API server to be ready", || self.check_ready())
    }

    fn check_ready(&self) -> Result<()> {
        self.kubectl(&["get", "--raw=/readyz"])?;
        self.kubectl(&["get", "--raw=/api/v1/namespaces/default"]).map(drop)
    }
}

/// A kube-apiserver on a free loopback port. Its kubeconfig has all permissions.
pub struct ApiServer {
    pub process: Process,
    pub kubeconfig: Kubeconfig,
}

impl ApiServer {
    /// Starts the server with its files in `dir`, and waits until it is ready. `flags` must include `--etcd-servers`.
    pub fn start(dir: &Path, flags: &[String]) -> Result<Self> {
        let pki = Pki::new(dir)?;
        let server = pki.issue(&Leaf { file: "kube-apiserver", ..Leaf::default() })?;
        let admin = pki.client("admin")?;
        let (port, ca) = (free_ports(1)?[0], pki.ca());
        let mut arguments = vec![
            "--bind-address=127.0.0.1".to_owned(),
            format!("--secure-port={port}"),
            // The reconciler rejects a loopback address.
            "--advertise-address=127.0.0.1".to_owned(),
            "--endpoint-reconciler-type=none".to_owned(),
            "--service-cluster-ip-range=10.96.0.0/24".to_owned(),
            format!("--tls-cert-file={}", server.cert.display()),
            format!("--tls-private-key-file={}", server.key.display()),
            format!("--client-ca-file={}", ca.display()),
            "--service-account-issuer=https://kubernetes.default.svc".to_owned(),
            format!("--service-account-key-file={}", server.cert.display()),
            format!("--service-account-signing-key-file={}", server.key.display()),
        ];
        arguments.extend_from_slice(flags);
        let kubeconfig = Kubeconfig { path: dir.join("kubeconfig") };
        let text = format!(
            "clusters: [{{name: test, cluster: {{server: 'https://127.0.0.1:{port}', certificate-authority: {ca:?}}}}}]\n\
             users: [{{name: admin, user: {{client-certificate: {:?}, client-key: {:?}}}}}]\n\
             contexts: [{{name: test, context: {{cluster: test, user: admin}}}}]\n\
             current-context: test\n",
            admin.cert, admin.key
        );
        fs::write(&kubeconfig.path, text)?;
        let program = kubernetes("kube-apiserver");
        let mut process = Process::new("kube-apiserver", dir, &program, &arguments);
        process.start()?;
        // `Ok(false)` ends the wait early if the process has exited.
        let is_ready = wait_for("the API server to be ready", || {
            if process.is_running() { kubeconfig.check_ready().map(|()| true) } else { Ok(false) }
        });
        let is_ready = is_ready.with_context(|| process.log_end())?;
        ensure!(is_ready, "kube-apiserver exited:\n{}", process.log_end());
        Ok(Self { process, kubeconfig })
    }
}
