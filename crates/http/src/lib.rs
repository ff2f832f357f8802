//! HTTP/1.1 and HTTP/2 of a member's client port: listeners and connections, what clients may do on them, bodies and the
//! memory that they may take together, and the JSON gateway. What a call means is not known here.

mod answer_budget;
mod body;
mod call_counters;
#[cfg(any(test, feature = "fuzz"))]
mod echo;
pub mod gateway;
mod grpc_headers;
// The fuzzer has no use for all of it.
#[cfg_attr(not(feature = "listeners"), allow(dead_code, unused_imports))]
mod http2;
mod http2_debug;
mod identity;
mod leaderless;
#[cfg(feature = "listeners")]
mod listener;
mod methods;
#[cfg(feature = "listeners")]
mod protocols;
mod request_budget;
mod request_rest;
#[cfg(feature = "listeners")]
mod serve;
mod service;
mod status;

pub use answer_budget::{AnswerBudget, BudgetFull, Pulse, Reading, Share, Shares, attach};
pub use body::{Paced, RequestBody, ResponseBody};
pub use call_counters::{CallCounters, CountedCall, code_name};
pub use grpc_headers::{Deadline, is_grpc, validate_rpc};
pub use http2::RequestHead;
#[cfg(feature = "fuzz")]
pub use http2::nonsense;
pub use identity::CertificateName;
pub use leaderless::Leaderless;
#[cfg(feature = "listeners")]
pub use listener::{Address, Bound, Listener};
pub use methods::{METHODS, Method, Shape};
pub use request_budget::{RequestBudget, Reservation};
#[cfg(feature = "listeners")]
pub use serve::{Opening, ServeOptions, Shards};
pub use service::{Answering, ClientService, IncomingBody, PREFIX_BYTES, Reply, Replying, Serves};
