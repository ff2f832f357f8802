//! What a cluster looks like from outside: observations, findings, plans. Shared by the three tools.
//!
//! ```text
//! Collector ──► ClusterSnapshot ──► Chronicle ──► Report (findings with remedies and places)
//!  (network)      (plain data)  │     (pure)      Event (what changed, when), Series (figures over time)
//!                               └──► plan(Act) ──► Plan ──confirm──► ConfirmedPlan ──Runner──► the cluster
//! ```
//! How a screen uses it:
//! 1. [`model::Collector::start`] asks every member once a round; `snapshots()` gives a [`model::ClusterSnapshot`] after each.
//! 2. Each snapshot goes into one [`timeline::Chronicle`], live or replayed. It holds the [`findings::Report`] with the time since
//!    when each finding is known, what is [over](timeline::Chronicle::over), the events and the series.
//! 3. A member's row begins with [`model::MemberState`]: its `word()`, and whether it `is_alive()`. Addresses tried and the other
//!    peers' reports stand beside it. Nothing may say "dead" or propose a removal but by that state.
//! 4. Everything that changes a cluster is a [`plan::Act`]. Menus, typed words and [`findings::Remedy::act`] all go through
//!    [`plan::plan`], whose [`plan::Plan`] tells checks, steps, effects, the way back and the
//!    [`confirmation`](plan::Plan::confirmation) that it takes.
//! 5. `plan.confirm()?` and [`plan::Runner::run`] make it, telling [`plan::Progress`] and leaving a [`plan::ActRecord`], which
//!    [`timeline::Chronicle::note_act`] takes. In read-only mode use [`plan::Runner::read_only`].
//!
//! Ready-made pictures for tests are in `model::samples` (feature `samples`). No terminal code, no printing.

pub mod findings;
pub mod model;
pub mod plan;
pub mod text;
pub mod timeline;
