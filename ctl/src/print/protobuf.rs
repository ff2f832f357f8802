//! The protobuf format: the message's bytes and nothing else.

use super::format::unsupported;
use super::{Format, Output};
use crate::failure::{Failure, Outcome, exit};
use prost::Message;
use quorate_client::proto::etcdserverpb::ResponseHeader;
use quorate_context::Ui;

pub(super) fn print(ui: &Ui, output: &Output) -> Outcome {
    let header = |header: &Option<ResponseHeader>| header.unwrap_or_default().encode_to_vec();
    let bytes = match output {
        Output::Get { response, .. } => response.encode_to_vec(),
        Output::Put(response) => response.encode_to_vec(),
        Output::Del(response) => response.encode_to_vec(),
        Output::Txn(response) => response.encode_to_vec(),
        Output::Watch(response) => response.encode_to_vec(),
        // The Go client's lease responses embed the header, so etcdctl's protobuf encoder writes
        // only the header.
        Output::LeaseGrant(response) => header(&response.header),
        Output::LeaseKeepAlive(response) => header(&response.header),
        Output::LeaseTimeToLive { response, .. } => header(&response.header),
        Output::LeaseList(response) => header(&response.header),
        Output::LeaseRevoke { .. } => {
            let text = "marshal unsupported for type *clientv3.LeaseRevokeResponse";
            return Err(Failure::new(exit::BAD_FEATURE, text));
        }
        Output::Alarm(response) => response.encode_to_vec(),
        Output::MemberAdd(response) => response.encode_to_vec(),
        Output::MemberChange { response, .. } => response.encode_to_vec(),
        Output::MemberList(response) => response.encode_to_vec(),
        Output::Health(_)
        | Output::Status(_)
        | Output::HashKv(_)
        | Output::Plain { .. }
        | Output::SnapshotStatus(_)
        | Output::FileHash(_) => {
            return Err(unsupported(Format::Protobuf));
        }
        Output::MoveLeader { response, .. } => response.encode_to_vec(),
        Output::Downgrade { response, .. } => response.encode_to_vec(),
        Output::AuthStatus(response) => response.encode_to_vec(),
        Output::Done { header, .. } => HeaderOnly { header: *header }.encode_to_vec(),
        Output::UserGet { response, .. } => response.encode_to_vec(),
        Output::UserList(response) => response.encode_to_vec(),
        Output::RoleGet { response, .. } => response.encode_to_vec(),
        Output::RoleList(response) => response.encode_to_vec(),
    };
    ui.write(&bytes);
    Ok(())
}

/// Any message with only a header in field 1, like the responses in [`Output::Done`].
#[derive(Clone, PartialEq, Message)]
struct HeaderOnly {
    #[prost(message, optional, tag = "1")]
    header: Option<ResponseHeader>,
}
