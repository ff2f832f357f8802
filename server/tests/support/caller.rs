//! A gRPC connection to Quorate or etcd. A suite adds the calls that only it needs, in its own `impl`.

use std::time::Duration;

use quorate_proto::etcdserverpb as pb;
use quorate_proto::etcdserverpb::auth_client::AuthClient;
use quorate_proto::etcdserverpb::cluster_client::ClusterClient;
use quorate_proto::etcdserverpb::kv_client::KvClient;
use quorate_proto::etcdserverpb::lease_client::LeaseClient;
use quorate_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use quorate_proto::etcdserverpb::watch_client::WatchClient;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::requests::put;

#[derive(Clone)]
pub struct Caller {
    pub channel: Channel,
    /// Only [`Caller::request`] sends the token and the timeout.
    pub token: Option<String>,
    pub timeout: Option<Duration>,
}

impl Caller {
    pub async fn to(url: &str) -> Caller {
        Caller::over(Channel::from_shared(url.to_owned()).unwrap().connect().await.unwrap())
    }

    pub fn over(channel: Channel) -> Caller {
        Caller { channel, token: None, timeout: None }
    }

    /// The same connection for a caller with this token.
    pub fn with_token(&self, token: &str) -> Caller {
        Caller { token: Some(token.to_owned()), ..self.clone() }
    }

    /// Logs in and returns the token.
    pub async fn login(&self, name: &str, password: &str) -> Result<String, Status> {
        let request = pb::AuthenticateRequest { name: name.into(), password: password.into() };
        Ok(self.auth().authenticate(request).await?.into_inner().token)
    }

    /// The same connection, logged in as `name`.
    pub async fn as_user(&self, name: &str, password: &str) -> Caller {
        self.with_token(&self.login(name, password).await.unwrap())
    }

    pub fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(timeout) = self.timeout {
            request.set_timeout(timeout);
        }
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.parse().unwrap());
        }
        request
    }

    pub async fn put(&self, key: &str, value: impl AsRef<[u8]>) -> Result<(), Status> {
        self.kv().put(self.request(put(key, value))).await.map(drop)
    }

    pub fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX)
    }

    pub fn auth(&self) -> AuthClient<Channel> {
        AuthClient::new(self.channel.clone())
    }

    pub fn lease(&self) -> LeaseClient<Channel> {
        LeaseClient::new(self.channel.clone())
    }

    pub fn cluster(&self) -> ClusterClient<Channel> {
        ClusterClient::new(self.channel.clone())
    }

    pub fn maintenance(&self) -> MaintenanceClient<Channel> {
        MaintenanceClient::new(self.channel.clone())
    }

    pub fn watch(&self) -> WatchClient<Channel> {
        WatchClient::new(self.channel.clone())
    }
}
