//! What can happen to the dashboard, what its parts ask of it, and what it asks the outside to do.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crossterm::event::KeyEvent;
use jiff::Timestamp;
use quorate_cluster::model::ClusterSnapshot;
use quorate_cluster::plan::{Act, ActRecord, Plan, Progress};

use super::{Overlay, Place};
use crate::actions::Draft;
use crate::query::{Question, Reply};
use crate::overlays::Login;

/// Something happened.
#[derive(Debug)]
pub enum Message {
    /// A key was pressed.
    Key(KeyEvent),
    /// The mouse was clicked: column and line.
    Click(u16, u16),
    /// The wheel was turned, up or down.
    Wheel {
        /// Whether it went up.
        is_up: bool,
    },
    /// Text was pasted.
    Paste(String),
    /// The terminal has another size: columns, lines.
    Resized(u16, u16),
    /// A new picture of the cluster.
    Picture(Arc<ClusterSnapshot>),
    /// An answer to a question, or the reason why there is none.
    Answer {
        /// The question's ticket.
        ticket: u64,
        /// What was read.
        reply: Result<Reply, String>,
    },
    /// An act goes on.
    Act {
        /// Its number.
        id: u64,
        /// What happened.
        progress: Progress,
    },
    /// An act has ended; this is what remains of it.
    ActEnded(Box<ActRecord>),
    /// A file was written, or the reason why not: a line to show.
    Said(String),
    /// When the last backup was taken, or why that is not known.
    Backup(Result<Option<Timestamp>, String>),
    /// A program that had the terminal has ended, well or not.
    HandedBack {
        /// What ran.
        program: Vec<String>,
        /// Whether it did what it was to do.
        is_well: bool,
    },
    /// The operator's editor has ended, with the value as it was saved, or why there is none.
    Edited(Result<Box<Draft>, String>),
}

/// What a screen or an overlay asks of the dashboard.
#[derive(Debug)]
pub enum Request {
    /// Go to a place.
    Go(Place),
    /// Leave this screen.
    Leave,
    /// Lay something over the screen.
    Lay(Box<dyn Overlay>),
    /// Close the overlay on top.
    Close,
    /// Filter the list of the screen.
    Filter(String),
    /// Run a line of the palette.
    Run(String),
    /// Do what a key does.
    Press(crate::keymap::Action),
    /// Show a line until the next key.
    Say(String),
    /// Begin an act by the plan that the operator has confirmed.
    Begin(Act, Box<Plan>),
    /// Have the outside do something.
    Do(Effect),
}

/// Something the outside shall do. None of them is waited for.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// End the program.
    Quit,
    /// Connect anew as another user.
    Login(Login),
    /// Go back to the list of clusters.
    Choose,
    /// Give the terminal back until the shell continues us.
    Suspend,
    /// Give the terminal to another program until it ends.
    HandOver(Vec<String>),
    /// Open the operator's editor with a value.
    Edit(Box<Draft>),
    /// Draw the whole screen anew.
    Redraw,
    /// Ask all members now.
    Refresh,
    /// Ask at another interval.
    SetInterval(Duration),
    /// Take the mouse, or leave it to the terminal.
    SetMouse(bool),
    /// Put a text into the clipboard of the operator's own machine.
    Copy(String),
    /// Write a new file that only its owner can read.
    Write {
        /// Where; an existing file is never replaced.
        path: PathBuf,
        /// What.
        content: Vec<u8>,
    },
    /// Write an incident report, and the record of the last hour beside it.
    Report {
        /// Where.
        path: PathBuf,
        /// The report.
        text: String,
    },
    /// Go to another moment of the record that is played.
    Seek(Timestamp),
    /// Read something from the cluster.
    Ask {
        /// Told back with the answer, so that a late one is recognised.
        ticket: u64,
        /// What.
        question: Question,
        /// Whom to ask, the best first.
        endpoints: Vec<String>,
    },
    /// Make the steps of a confirmed plan.
    Begin {
        /// The act's number.
        id: u64,
        /// The plan.
        plan: Box<Plan>,
    },
    /// Make no further step of the act that runs.
    Stop,
    /// Remove the files of acts that were broken off.
    ForgetActs(Vec<PathBuf>),
    /// Stop reading: nobody waits for the answer any more.
    Forget(u64),
}
