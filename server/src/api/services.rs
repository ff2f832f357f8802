//! Builds the generated tonic services with their handlers and message size limits. They are cloned for each request.

use super::auth::AuthApi;
use super::cluster::ClusterApi;
use super::context::SharedContext;
use super::election::ElectionApi;
use super::health::HealthApi;
use super::kv::KvApi;
use super::lease::LeaseApi;
use super::lock::LockApi;
use super::maintenance::MaintenanceApi;
use super::unary_fast_path::RESPONSE_BYTES_MAX;
use super::watch::WatchApi;
use quorate_proto::etcdserverpb::auth_server::AuthServer;
use quorate_proto::etcdserverpb::cluster_server::ClusterServer;
use quorate_proto::etcdserverpb::lease_server::LeaseServer;
use quorate_proto::etcdserverpb::maintenance_server::MaintenanceServer;
use quorate_proto::stored::kv_server::KvServer;
use quorate_proto::v3electionpb::election_server::ElectionServer;
use quorate_proto::v3lockpb::lock_server::LockServer;
use tonic::codec::CompressionEncoding;
use tonic_health::pb::health_server::HealthServer;

/// Bytes that a message may have beyond `--max-request-bytes`, as in etcd.
pub const GRPC_OVERHEAD_BYTES: usize = 512 * 1024;

/// All services of the client port.
pub struct Services {
    pub(super) kv: KvServer<KvApi>,
    pub(super) watch: WatchApi,
    pub(super) lease: LeaseServer<LeaseApi>,
    pub(super) cluster: ClusterServer<ClusterApi>,
    pub(super) maintenance: MaintenanceServer<MaintenanceApi>,
    pub(super) auth: AuthServer<AuthApi>,
    pub(super) lock: LockServer<LockApi>,
    pub(super) election: ElectionServer<ElectionApi>,
    pub(super) health: HealthServer<HealthApi>,
}

/// The compression of an RPC's messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    Identity,
    /// Both directions. grpc-go responds in the request's encoding, whatever the client says it accepts.
    Gzip,
}

/// Configures a service for an encoding.
macro_rules! encoded {
    ($encoding:expr, $server:expr) => {
        match $encoding {
            Encoding::Identity => $server,
            Encoding::Gzip => $server
                .accept_compressed(CompressionEncoding::Gzip)
                .send_compressed(CompressionEncoding::Gzip),
        }
    };
}

impl Services {
    pub fn new(context: &SharedContext, encoding: Encoding) -> Services {
        let message_max = context.limits.request_bytes_max + GRPC_OVERHEAD_BYTES;
        let maintenance = MaintenanceServer::new(MaintenanceApi::new(context.clone()))
            .max_decoding_message_size(message_max);
        let kv = KvServer::new(KvApi::new(context.clone()))
            .max_decoding_message_size(message_max)
            .max_encoding_message_size(RESPONSE_BYTES_MAX);
        let lease = LeaseServer::new(LeaseApi::new(context.clone()))
            .max_decoding_message_size(message_max)
            .max_encoding_message_size(RESPONSE_BYTES_MAX);
        let cluster = ClusterServer::new(ClusterApi::new(context.clone()))
            .max_decoding_message_size(message_max);
        let auth =
            AuthServer::new(AuthApi::new(context.clone())).max_decoding_message_size(message_max);
        let lock =
            LockServer::new(LockApi::new(context.clone())).max_decoding_message_size(message_max);
        let election = ElectionServer::new(ElectionApi::new(context.clone()))
            .max_decoding_message_size(message_max)
            .max_encoding_message_size(RESPONSE_BYTES_MAX);
        Services {
            kv: encoded!(encoding, kv),
            watch: WatchApi::new(context.clone(), message_max, encoding),
            lease: encoded!(encoding, lease),
            cluster: encoded!(encoding, cluster),
            maintenance: encoded!(encoding, maintenance),
            auth: encoded!(encoding, auth),
            lock: encoded!(encoding, lock),
            election: encoded!(encoding, election),
            health: encoded!(encoding, HealthServer::new(HealthApi::new(context.clone()))),
        }
    }
}
