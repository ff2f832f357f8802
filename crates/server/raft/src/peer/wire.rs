//! Converts between openraft's messages and `quoratepb` messages. Functions named `*_to` convert to protobuf,
//! and `*_from` convert back. A *ballot* is the protobuf form of openraft's vote.

use openraft::raft::{
    AppendEntriesRequest, StreamAppendError, StreamAppendResult, TransferLeaderRequest,
    VoteRequest, VoteResponse,
};
use quorate_etcd_files::RequestError;
use quorate_proto::quoratepb as pb;

use crate::log::codec::{from_wire, to_wire};
use crate::type_config::{EntryData, LeaderId, LogId, TypeConfig, Vote};

pub(crate) fn log_id_to(log_id: &LogId) -> pb::LogId {
    pb::LogId {
        term: log_id.leader_id.term,
        leader_member_id: log_id.leader_id.node_id,
        index: log_id.index,
    }
}

pub(crate) fn log_id_from(log_id: pb::LogId) -> LogId {
    let leader_id = LeaderId { term: log_id.term, node_id: log_id.leader_member_id };
    LogId { leader_id, index: log_id.index }
}

pub(crate) fn ballot_to(vote: &Vote) -> pb::Ballot {
    let LeaderId { term, node_id } = vote.leader_id;
    pb::Ballot { term, member_id: node_id, committed: vote.committed }
}

/// A missing ballot is treated as term 0, which loses to every other vote.
pub(crate) fn ballot_from(ballot: Option<pb::Ballot>) -> Vote {
    let pb::Ballot { term, member_id, committed } = ballot.unwrap_or_default();
    Vote { leader_id: LeaderId { term, node_id: member_id }, committed }
}

pub(crate) fn append_to(
    request: &AppendEntriesRequest<TypeConfig>,
    acknowledged: Option<LogId>,
) -> pb::AppendRequest {
    pb::AppendRequest {
        ballot: Some(ballot_to(&request.vote)),
        previous: request.prev_log_id.as_ref().map(log_id_to),
        entries: request.entries.iter().map(to_wire).collect(),
        leader_commit: request.leader_commit.as_ref().map(log_id_to),
        acknowledged: acknowledged.as_ref().map(log_id_to),
        only_asks: false,
    }
}

/// Decodes a request, including its commands, so that the apply thread does not have to.
pub(crate) fn append_from(
    request: pb::AppendRequest,
) -> Result<AppendEntriesRequest<TypeConfig>, String> {
    let mut entries = Vec::with_capacity(request.entries.len());
    for entry in request.entries {
        let entry = from_wire(entry, None)?;
        if let EntryData::Command(command) = &entry.payload {
            match command.prepare() {
                // An unknown request still belongs in the log. This member stops only when it has to apply it.
                Ok(()) | Err(RequestError::Unknown) => {}
                Err(error) => return Err(format!("entry {}: {error}", entry.log_id.index)),
            }
        }
        entries.push(entry);
    }
    Ok(AppendEntriesRequest {
        vote: ballot_from(request.ballot),
        prev_log_id: request.previous.map(log_id_from),
        entries,
        leader_commit: request.leader_commit.map(log_id_from),
    })
}

pub(crate) fn append_response_to(result: &StreamAppendResult<TypeConfig>) -> pb::AppendResponse {
    match result {
        Ok(stored) => {
            pb::AppendResponse { stored: stored.as_ref().map(log_id_to), ..Default::default() }
        }
        Err(StreamAppendError::Conflict(log_id)) => {
            pb::AppendResponse { conflict: Some(log_id_to(log_id)), ..Default::default() }
        }
        Err(StreamAppendError::HigherVote(vote)) => {
            pb::AppendResponse { higher: Some(ballot_to(vote)), ..Default::default() }
        }
    }
}

pub(crate) fn append_response_from(response: pb::AppendResponse) -> StreamAppendResult<TypeConfig> {
    if let Some(ballot) = response.higher {
        return Err(StreamAppendError::HigherVote(ballot_from(Some(ballot))));
    }
    match response.conflict {
        Some(log_id) => Err(StreamAppendError::Conflict(log_id_from(log_id))),
        None => Ok(response.stored.map(log_id_from)),
    }
}

pub(crate) fn vote_to(request: &VoteRequest<TypeConfig>, is_pre_vote: bool) -> pb::VoteRequest {
    pb::VoteRequest {
        ballot: Some(ballot_to(&request.vote)),
        last: request.last_log_id.as_ref().map(log_id_to),
        is_transfer: request.leadership_transfer,
        is_pre_vote,
    }
}

pub(crate) fn vote_from(request: pb::VoteRequest) -> VoteRequest<TypeConfig> {
    VoteRequest {
        vote: ballot_from(request.ballot),
        last_log_id: request.last.map(log_id_from),
        leadership_transfer: request.is_transfer,
    }
}

pub(crate) fn vote_response_to(response: &VoteResponse<TypeConfig>) -> pb::VoteResponse {
    pb::VoteResponse {
        ballot: Some(ballot_to(&response.vote)),
        last: response.last_log_id.as_ref().map(log_id_to),
        granted: response.vote_granted,
    }
}

pub(crate) fn vote_response_from(response: pb::VoteResponse) -> VoteResponse<TypeConfig> {
    VoteResponse {
        vote: ballot_from(response.ballot),
        vote_granted: response.granted,
        last_log_id: response.last.map(log_id_from),
    }
}

pub(crate) fn transfer_to(
    request: &TransferLeaderRequest<TypeConfig>,
) -> pb::TransferLeaderRequest {
    pb::TransferLeaderRequest {
        from: Some(ballot_to(request.from_leader())),
        to: *request.to_node_id(),
        last: request.last_log_id().map(log_id_to),
    }
}

pub(crate) fn transfer_from(
    request: pb::TransferLeaderRequest,
) -> TransferLeaderRequest<TypeConfig> {
    let last = request.last.map(log_id_from);
    TransferLeaderRequest::new(ballot_from(request.from), request.to, last)
}
