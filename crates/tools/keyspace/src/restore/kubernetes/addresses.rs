//! Keeps the cluster IPs and node ports of restored Services unique.
//!
//! API servers allocate from bitmaps under `ranges/`, which they read again before each allocation, and update with a
//! compare-and-swap (`pkg/registry/core/service/allocator`). A restore does the same. A repair loop frees a bit that no
//! Service uses, so a reservation needs no undo. Where IPAddress objects have replaced the bitmap of cluster IPs, the
//! API server creates them as soon as it sees the Service.
//!
//! With IPAddress objects, the default since Kubernetes 1.33, a cluster IP therefore cannot be reserved. Another Service
//! can take it during the restore, and the result reports that.

use std::collections::HashMap;
use std::fmt;
use std::net::IpAddr;

use bytes::Bytes;
use prost::Message;
use quorate_kubernetes::{Encrypted, Object};
use quorate_proto::mvccpb::KeyValue;

use super::Registry;
use super::encryption::report_undecrypted;
use crate::restore::frame::Record;
use crate::restore::review::{Finding, Review};
use crate::restore::transaction::guarded;
use crate::{Error, Progress, Result, Selection};

const SERVICES: &str = "services/specs/";
const BITMAPS: [&str; 3] =
    ["ranges/servicenodeports", "ranges/serviceips", "ranges/secondaryserviceips"];
const PROTOBUF_MAGIC: &[u8] = b"k8s\0";
/// Each failed attempt means that an API server has allocated an address at the same moment.
const ATTEMPTS_MAX: usize = 50;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Address {
    ClusterIp(IpAddr),
    NodePort(u16),
}

impl fmt::Display for Address {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ClusterIp(ip) => write!(formatter, "cluster IP {ip}"),
            Self::NodePort(port) => write!(formatter, "node port {port}"),
        }
    }
}

impl Address {
    pub fn all_of(object: &Object) -> Vec<Self> {
        if object.kind() != "Service" {
            return Vec::new();
        }
        let spec = &object.json()["spec"];
        let ips = spec["clusterIPs"].as_array().into_iter().flatten().chain([&spec["clusterIP"]]);
        let ips = ips.filter_map(|ip| ip.as_str()?.parse().ok()).map(Self::ClusterIp);
        let ports = spec["ports"].as_array().into_iter().flatten().map(|port| &port["nodePort"]);
        let ports = ports
            .chain([&spec["healthCheckNodePort"]])
            .filter_map(|port| u16::try_from(port.as_i64()?).ok());
        ips.chain(ports.filter(|port| *port != 0).map(Self::NodePort)).collect()
    }

    /// Its bit in the bitmap of a range such as `30000-32767` or `10.96.0.0/12`.
    fn offset(self, range: &str) -> Option<usize> {
        match self {
            Self::NodePort(port) => {
                let (first, last) = range.split_once('-')?;
                let offset = port.checked_sub(first.parse().ok()?)?;
                (port <= last.parse::<u16>().ok()?).then_some(offset.into())
            }
            Self::ClusterIp(ip) => {
                let (network, length) = range.split_once('/')?;
                let length: u32 = length.parse().ok()?;
                // Kubernetes limits a bitmap to 20 host bits for IPv4, and 16 for IPv6.
                let (distance, bits) = match (ip, network.parse().ok()?) {
                    (IpAddr::V4(ip), IpAddr::V4(base)) => (
                        u128::from(ip.to_bits().checked_sub(base.to_bits())?),
                        32_u32.checked_sub(length)?.min(20),
                    ),
                    (IpAddr::V6(ip), IpAddr::V6(base)) => (
                        ip.to_bits().checked_sub(base.to_bits())?,
                        128_u32.checked_sub(length)?.min(16),
                    ),
                    _ => return None,
                };
                // The network's own address has no bit.
                (1..1 << bits).contains(&distance).then(|| distance as usize - 1)
            }
        }
    }
}

/// The addresses of the Services to restore, each with the key of its Service.
fn restored_addresses(registry: &Registry) -> HashMap<Address, &Bytes> {
    let items = registry.items.iter();
    items.flat_map(|item| item.addresses.iter().map(|address| (*address, &item.key))).collect()
}

/// Blocks a restore that would give a Service the address of another.
pub async fn check(registry: &Registry, review: &mut Review) -> Result<()> {
    let wanted = restored_addresses(registry);
    let mut unreadable = None;
    let mut taken = None;
    if !wanted.is_empty() {
        let visit = |kv: &KeyValue| match registry.encryption.decode(&kv.key, &kv.value) {
            _ if registry.keys.contains(&kv.key) => {}
            None => unreadable = Some(kv.clone()),
            Some(other) => {
                if let Some(address) =
                    Address::all_of(&other).iter().find(|address| wanted.contains_key(address))
                {
                    let (ours, theirs) = (wanted[address].escape_ascii(), kv.key.escape_ascii());
                    taken = Some(format!("{ours} had {address}, which now belongs to {theirs}"));
                }
            }
        };
        registry
            .live
            .scan(&Selection::Prefix(registry.key(SERVICES)), &Progress::default(), visit)
            .await?;
    }
    review.blockers.extend(taken.map(|what| Finding::new(what, "Use `export --namespace` instead, which lets the API server assign addresses. In its output, change any node port that is taken.")));
    if let Some(kv) = unreadable {
        report_undecrypted(&kv.key, Encrypted::of(&kv.value).as_ref(), review);
    }
    if registry.has_control_plane
        && !wanted.is_empty()
        && let Some(bitmap) = registry.live.get(&registry.key(BITMAPS[0])).await?
        && with_reserved(&bitmap.value, &[]).is_none()
    {
        review.warnings.push(Finding::new(
            "cannot reserve the addresses of the Services, because the allocator's state is encrypted or not protobuf",
            "Create no Service for 3 minutes after the restore, until the API server has found them.",
        ));
    }
    Ok(())
}

/// Marks the addresses as allocated, so that no API server gives them to another Service.
pub async fn reserve(registry: &Registry) -> Result<()> {
    let addresses = Vec::from_iter(restored_addresses(registry).into_keys());
    if addresses.is_empty() || !registry.has_control_plane {
        return Ok(());
    }
    for key in BITMAPS.map(|path| registry.key(path)) {
        // A bitmap that is itself being restored already has these bits, and a write here would fail the restore's
        // compare-and-swap on it.
        if !registry.keys.contains(&key) {
            reserve_in(registry, key, &addresses).await?;
        }
    }
    Ok(())
}

async fn reserve_in(registry: &Registry, key: Bytes, addresses: &[Address]) -> Result<()> {
    let client = &registry.live.client;
    for _ in 0..ATTEMPTS_MAX {
        let Some(before) = client.kv().get(key.clone()).await?.kvs.pop() else { return Ok(()) };
        let changed =
            with_reserved(&before.value, addresses).filter(|value| *value != before.value);
        let Some(value) = changed else { return Ok(()) };
        let after = Some(KeyValue { value, ..KeyValue::default() });
        let record = Record { key: key.clone(), before: Some(before), after, seen_at: 0 };
        if client.kv().txn(guarded(&[record])).await?.succeeded {
            return Ok(());
        }
    }
    Err(Error::Unsafe(Finding::new(
        "cannot reserve the addresses of the Services, because the allocator is busy",
        "Wait until fewer Services are being created.",
    )))
}

/// Kubernetes' `runtime.Unknown`. Optional fields preserve the empty strings that Kubernetes writes.
#[derive(Clone, PartialEq, Message)]
struct Envelope {
    #[prost(bytes = "vec", optional, tag = "1")]
    type_meta: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "2")]
    object: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "3")]
    content_encoding: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "4")]
    content_type: Option<Vec<u8>>,
}

#[derive(Clone, PartialEq, Message)]
struct RangeAllocation {
    #[prost(bytes = "vec", optional, tag = "1")]
    metadata: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "2")]
    range: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "3")]
    bitmap: Option<Vec<u8>>,
    /// Not part of the Kubernetes message. Preserved if present.
    #[prost(bytes = "vec", optional, tag = "4")]
    extra: Option<Vec<u8>>,
}

/// `None` if encoding the fields again would lose anything.
fn decode_losslessly<M: Message + Default>(bytes: &[u8]) -> Option<M> {
    M::decode(bytes).ok().filter(|fields| fields.encode_to_vec() == bytes)
}

/// The stored `RangeAllocation` with the bits of `addresses` set. `None` if it cannot be decoded.
fn with_reserved(stored: &[u8], addresses: &[Address]) -> Option<Bytes> {
    let mut envelope: Envelope = decode_losslessly(stored.strip_prefix(PROTOBUF_MAGIC)?)?;
    let mut allocation: RangeAllocation = decode_losslessly(envelope.object.as_ref()?)?;
    let range = String::from_utf8(allocation.range.clone()?).ok()?;
    for offset in addresses.iter().filter_map(|address| address.offset(&range)) {
        // The bitmap is a big-endian integer without leading zeros.
        let bitmap = allocation.bitmap.get_or_insert_default();
        bitmap.reverse();
        bitmap.resize(bitmap.len().max(offset / 8 + 1), 0);
        bitmap[offset / 8] |= 1 << (offset % 8);
        bitmap.reverse();
    }
    envelope.object = Some(allocation.encode_to_vec());
    Some([PROTOBUF_MAGIC, &envelope.encode_to_vec()].concat().into())
}
