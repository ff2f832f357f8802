//! The messages that update the dashboard, the requests that its components make, and the effects it asks for.
//!
//! The "earlier state", or "past", is the backup, point in time or snapshot file that is open for browsing.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crossterm::event::KeyEvent;
use jiff::Timestamp;
use quorate_cluster::plan::{AuditRecord, Plan, Progress};
use quorate_observe::ClusterSnapshot;

use super::{Location, Overlay};
use crate::actions::{Draft, Intent};
use crate::overlays::Login;
use crate::past::{PastQuery, PastState};
use crate::query::{Query, Response};
use crate::value::RenderJob;

/// An input to the dashboard.
#[derive(Debug)]
pub enum Message {
    Key(KeyEvent),
    /// A mouse click at (column, row).
    Click(u16, u16),
    Wheel {
        is_up: bool,
    },
    Paste(String),
    /// The terminal was resized to (columns, rows).
    Resized(u16, u16),
    /// A new cluster snapshot.
    Snapshot(Arc<ClusterSnapshot>),
    /// The reply to a query, or the error.
    Answer {
        query_id: u64,
        reply: Response,
    },
    /// Progress of a running action.
    Operation {
        id: u64,
        progress: Progress,
    },
    /// An action has ended. Holds its audit record, for the event timeline.
    ActionEnded(Box<AuditRecord>),
    /// A status message to show, such as the result of writing a file.
    Notice(String),
    /// An external program has exited and returned the terminal.
    ExternalExited {
        program: Vec<String>,
        /// Whether it exited successfully.
        succeeded: bool,
    },
    /// Open the file of `--open`.
    OpenFile(PathBuf),
    /// The editor has exited, with the saved value or an error.
    Edited(Result<Box<Draft>, String>),
}

/// A request from a screen or overlay to the dashboard. `update` handles it, and only `Do` reaches the main loop.
#[derive(Debug)]
pub enum Request {
    /// Open a screen on top of the current one, to which Esc returns.
    Go(Location),
    /// Open a main screen in place of the current one.
    SwitchTab(Location),
    /// Close the current screen.
    Leave,
    OpenOverlay(Box<dyn Overlay>),
    /// Close the top overlay.
    Close,
    /// Search the screen, or filter its list.
    Filter(String),
    /// Run a palette command.
    Run(String),
    /// Simulate a key press.
    Press(crate::keymap::Action),
    /// Show a message until the next key press.
    ShowMessage(String),
    /// Start an action with its confirmed plan.
    Begin(Box<Intent>, Box<Plan>),
    /// Close the earlier state and its screens, and show this one instead.
    SetPast(Option<Box<PastState>>),
    Do(Effect),
}

impl Request {
    pub fn open(overlay: impl Overlay + 'static) -> Self {
        Self::OpenOverlay(Box::new(overlay))
    }

    /// Cancels these queries.
    pub fn forget(query_ids: impl IntoIterator<Item = u64>) -> Vec<Self> {
        query_ids.into_iter().map(|query_id| Self::Do(Effect::Forget(query_id))).collect()
    }
}

/// A side effect for the main loop to perform. The update logic never waits for an effect to finish.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    Quit,
    /// Reconnect as another user.
    Login(Login),
    /// Return to the profile picker.
    PickProfile,
    /// Suspend to the shell until it resumes us.
    Suspend,
    /// Run an external program in the terminal.
    RunExternal(Vec<String>),
    Edit(Box<Draft>),
    /// Redraw the whole screen.
    Redraw,
    Refresh,
    /// Compare the members' hashes.
    CompareData,
    /// Change the polling interval.
    SetInterval(Duration),
    /// Enable or disable mouse capture.
    SetMouse(bool),
    /// Copy text to the clipboard of the operator's own host.
    Copy(String),
    /// Write a new file that only its owner can read.
    Write {
        /// An existing file is never overwritten.
        path: PathBuf,
        content: Vec<u8>,
        /// Starts the message about the result.
        remark: Option<String>,
    },
    /// Write an incident report, plus a recording of the last hour.
    Report {
        path: PathBuf,
        text: String,
    },
    /// Seek to another time in the replay.
    Seek(Timestamp),
    /// Run a query against the cluster.
    Ask {
        /// The query's unique ID. It is returned with the reply, so that outdated replies can be recognised.
        query_id: u64,
        question: Query,
        /// The endpoints to try, best first.
        endpoints: Vec<String>,
    },
    /// Render a large value in the background.
    Render {
        query_id: u64,
        job: Box<RenderJob>,
    },
    /// Execute a confirmed plan.
    Begin {
        id: u64,
        plan: Box<Plan>,
    },
    /// Run a query about backups or an earlier state.
    AskPast {
        query_id: u64,
        query: PastQuery,
        endpoints: Vec<String>,
    },
    /// Execute the confirmed plan of a restore.
    Restore {
        id: u64,
        plan: Box<Plan>,
        /// The ID of the query that planned the writes.
        query_id: u64,
    },
    /// Stop the running action after its current step.
    Stop,
    /// Delete the journals of interrupted actions.
    DeleteJournals(Vec<PathBuf>),
    /// Cancel the query with this ID, and release the file or plan that it made.
    Forget(u64),
}
