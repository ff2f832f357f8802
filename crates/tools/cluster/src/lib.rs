//! Observes a cluster from the outside, diagnoses it and plans changes. Shared by the dashboard, CLI and backup agent.
//!
//! ```text
//! Collector ──► ClusterSnapshot ──► Timeline ──► Report (findings with remedies and links)
//!  (network)      (plain data)  │     (pure)     Event (what changed, when), Series (metrics over time)
//!                               └──► plan(Operation) ──► Plan ──confirm──► ConfirmedPlan ──Runner──► the cluster
//! ```
//!
//! Typical use:
//! 1. [`quorate_observe::Collector::start`] polls every member. `snapshots()` yields a [`quorate_observe::ClusterSnapshot`] per round.
//!    For a diagnosis, [`audit::Auditor::start`] runs a collector together with the slow checks.
//! 2. Feed each snapshot, live or replayed, into a [`timeline::Timeline`]. It keeps the [`findings::Report`] with the
//!    start time of each finding, the [resolved](timeline::Timeline::resolved) findings, the events and the time series.
//! 3. [`quorate_observe::MemberState`] is the only source of truth for liveness. Nothing may call a member dead or propose its
//!    removal on any other basis. The addresses tried and the peers' reports are the supporting evidence.
//! 4. Every change that an operator requests is a [`plan::Operation`]. Menus, typed commands and [`findings::Remedy::act`] all go through
//!    [`plan::plan`]. The resulting [`plan::Plan`] lists the checks, steps, impact, rollback and required
//!    [`confirmation`](plan::Plan::confirmation).
//! 5. `plan.confirm()?` and [`plan::Runner::run`] execute the plan. The runner reports [`plan::Progress`] and returns a
//!    [`plan::AuditRecord`] for [`timeline::Timeline::record_action`]. In read-only mode use
//!    [`plan::Runner::read_only`].
//! 6. Recovery changes members without a plan, through [`membership::Membership`], which sends the same requests.
//!
//! `quorate_observe::samples` (feature `samples`) has snapshots for tests. This crate has no terminal code and prints nothing.

#![deny(clippy::print_stdout, clippy::print_stderr)]
// Proving that the futures of the audit are `Send` needs more than the default.
#![recursion_limit = "256"]

pub mod audit;
pub mod backups;
pub mod connection;
pub mod findings;
pub mod membership;
pub mod plan;
pub mod timeline;
