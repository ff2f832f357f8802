//! Real Patroni and a real Kubernetes API server serve again after a recovery, without a restart.

use std::path::Path;
use std::time::Duration;

use tempfile::TempDir;
use testbed::wait::{Polling, block_until, require};
use testbed::{ApiServer, Process, free_port, output};

use super::outage::Outage;
use crate::support::{PASSWORD, client, get_all, put_many, root_client, temp_dir, text};

const SERVES_AGAIN: Polling = Polling::secs(60).every_ms(500);
/// Includes `initdb`, or the end of the leader lock's TTL, on a busy host.
const CHANGES_ROLE: Polling = Polling::secs(120).every_ms(500);

/// A Patroni node with its PostgreSQL.
struct Patroni {
    process: Process,
    api_port: u16,
    _directory: TempDir,
}

impl Patroni {
    /// Uses Patroni's default timeouts.
    fn start(etcd_url: &str) -> Self {
        let directory = temp_dir();
        let (dir, api_port, port) = (text(directory.path()), free_port(), free_port());
        let host = etcd_url.trim_start_matches("http://");
        let config = format!(
            "scope: shop\nname: db1\n\
             restapi: {{listen: '127.0.0.1:{api_port}', connect_address: '127.0.0.1:{api_port}'}}\n\
             etcd3: {{hosts: '{host}', username: root, password: '{PASSWORD}'}}\n\
             bootstrap: {{dcs: {{ttl: 30}}, initdb: [no-sync]}}\n\
             postgresql:\n  listen: '127.0.0.1:{port}'\n  connect_address: '127.0.0.1:{port}'\n  \
             data_dir: {dir}/data\n  pgpass: {dir}/pgpass\n  \
             parameters: {{unix_socket_directories: {dir}}}\n  \
             authentication: {{superuser: {{username: postgres}}, replication: {{username: replicator}}}}\n"
        );
        let file = format!("{dir}/patroni.yaml");
        std::fs::write(&file, config).expect("a config file");
        let command = testbed::Client::Patroni.command();
        let program = Path::new(command.get_program());
        let mut process = Process::new("patroni", directory.path(), program, &[file]);
        process.start().expect("Patroni starts");
        Self { process, api_port, _directory: directory }
    }

    /// `primary` is a writable PostgreSQL whose Patroni holds the leader lock. Load balancers ask the same question.
    fn wait_for_role(&mut self, role: &str, polling: Polling) {
        block_until(&format!("PostgreSQL to be a {role}"), polling, || {
            assert!(self.process.is_running(), "{}", self.process.log_text());
            let mut curl = std::process::Command::new("curl");
            curl.args(["--silent", "--fail", "--noproxy", "*", "--max-time", "5"]);
            let answer = output(curl.arg(format!("http://127.0.0.1:{}/{role}", self.api_port)));
            require(answer.is_ok(), self.process.log_end())
        });
    }
}

impl Drop for Patroni {
    /// Unlike a kill, this also stops PostgreSQL.
    fn drop(&mut self) {
        let _ = self.process.stop(Duration::from_secs(60));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn patroni_with_a_password_is_the_primary_again() {
    let mut outage = Outage::prepare("3.7.4").await;
    outage.cluster.enable_auth(PASSWORD).await;
    // A log that started again would stay far below the index in Patroni's token.
    put_many(&root_client(outage.url(), PASSWORD).await, "k", 200, 10).await;
    let mut patroni = Patroni::start(outage.url());
    patroni.wait_for_role("primary", CHANGES_ROLE);
    outage.lose_quorum();
    patroni.wait_for_role("replica", CHANGES_ROLE);
    outage.recover().await;
    patroni.wait_for_role("primary", SERVES_AGAIN);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn the_api_server_serves_again() {
    let mut outage = Outage::prepare("3.7.4").await;
    let directory = temp_dir();
    let flags = [format!("--etcd-servers={}", outage.cluster.endpoints())];
    let api = ApiServer::start(directory.path(), &flags).expect("an API server");
    let kubectl = |line: &str| api.kubeconfig.kubectl(&Vec::from_iter(line.split(' ')));
    kubectl("create configmap before").expect("a ConfigMap");
    // The write may have reached only the other two members, and this read waits for the first.
    get_all(&client(outage.url()).await).await;
    outage.lose_quorum();
    outage.recover().await;
    block_until("the watch cache to have a new write", SERVES_AGAIN, || {
        // An earlier attempt may have created it.
        let created = kubectl("create configmap after");
        let cached = kubectl("get --raw /api/v1/namespaces/default/configmaps?resourceVersion=0");
        let has = |name| cached.as_ref().is_ok_and(|list| list.contains(&format!("\"{name}\"")));
        require(has("before") && has("after"), format!("{created:?} {cached:?}"))
    });
}
