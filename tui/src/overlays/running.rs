//! The progress dialog of a running action, and the confirmation for quitting. Esc leaves the action running.

use crossterm::event::{KeyCode, KeyEvent};
use quorate_cluster::plan::Operation;
use quorate_keyspace::restore::Safeguards;
use ratatui::buffer::Buffer;
use ratatui::text::{Line, Span};
use unicode_width::UnicodeWidthStr;

use super::frame::{Dialog, paragraph, text_width};
use super::{KeyChange, KeyChangeDialog, Palette, PlanDialog, ProgressDialog};
use crate::actions::{Job, JobOutcome, JobStep, StepState};
use crate::app::{Effect, Overlay, Request, World, votes};
use crate::keymap::Action;
use crate::past::{NOTHING_WRITTEN, Restore};
use crate::style::{clip, short_age, wrap};
use crate::widgets::Scroll;

const WIDTH: u16 = 100;

const BEFORE_REJOIN: &str = "Next, run this on its host, or on a new host with etcd configured:";
const WITHOUT_REJOIN: &str = "For a server that you start by hand, use :member-add NAME PEER_URL.";

#[derive(Debug)]
pub struct Running {
    job_id: u64,
    scroll: Scroll,
}

impl Running {
    pub fn new(job_id: u64) -> Self {
        Self { job_id, scroll: Scroll::default() }
    }

    fn lines(&self, job: &Job, world: &World, width: usize) -> Vec<Line<'static>> {
        let (symbols, theme) = (&world.look.symbols, &world.look.theme);
        let mut lines = Vec::new();
        for JobStep { what, command, state } in &job.steps {
            let (sign, style, detail) = match state {
                StepState::Waiting => (" ", theme.quiet, String::new()),
                StepState::Running(since, text) => {
                    let age = world.short_age(*since);
                    let detail = match &**text {
                        "" => age,
                        text => format!("{text} {} {age}", symbols.cut),
                    };
                    (symbols.selected, theme.title, detail)
                }
                // Show the command for as long as the operator needs to run it.
                StepState::NeedsOperator(_) => (symbols.selected, theme.warning, command.clone()),
                StepState::Done(text) => (symbols.done, theme.good, text.clone()),
                StepState::Failed(reason) => (symbols.critical, theme.critical, reason.clone()),
                StepState::Unknown(reason) => {
                    (symbols.unsure, theme.info, format!("outcome unknown: {reason}"))
                }
            };
            let text_style =
                if matches!(state, StepState::Waiting) { theme.quiet } else { theme.text };
            let sign = Span::styled(format!("{sign} "), style);
            lines.push(Line::from(vec![sign, Span::styled(what.clone(), text_style)]));
            if !detail.trim().is_empty() {
                let parts = wrap(detail.trim(), width.saturating_sub(4), symbols).into_iter();
                lines.extend(parts.map(|part| Line::styled(format!("    {part}"), theme.quiet)));
            }
        }
        if let Some(command) = next_rejoin(job) {
            for (text, style) in
                [(BEFORE_REJOIN, theme.strong), (command, theme.key), (WITHOUT_REJOIN, theme.quiet)]
            {
                lines.push(Line::default());
                lines.extend(paragraph(text, width, style, symbols));
            }
        }
        lines
    }
}

/// Opens the plan that undoes an action. The undo applies only if nothing has changed since the action.
pub fn open_undo(id: u64, world: &mut World) -> Option<Vec<Request>> {
    if let Some(file) = world.jobs.get(id).filter(|job| job.can_undo())?.undo_file.clone() {
        return Some(ProgressDialog::plan(Restore::Undo(file), None, Safeguards::default(), world));
    }
    let (operation, replaced) = world.jobs.get(id)?.undo_operation()?;
    if let Operation::Put { key, read_at: 0, lease: 1.., .. } = &operation
        && let was @ Some(_) = world.jobs.get(id)?.undo.as_ref()?.replaced_value().cloned()
    {
        // This recreates a deleted key that had a lease. The lease may have expired since, so the dialog checks it
        // first.
        let change =
            KeyChange::PutBack { key: key.clone(), revision: 0, was, is_only_if_gone: true };
        return Some(KeyChangeDialog::ask(change, world));
    }
    world.replaced = Some(replaced);
    Some(vec![PlanDialog::open(operation, world)])
}

fn result_line(result: Span<'static>, job: &Job, world: &World) -> Line<'static> {
    let (theme, mut line) = (&world.look.theme, Line::from(result));
    let undo = job.can_undo().then_some((Action::Menu, " undo this change"));
    let copy = next_rejoin(job).map(|_| (Action::Copy, " copy the command"));
    // The outcome covers the footer's hints.
    for (action, text) in [undo, copy, Some((Action::Back, " close"))].into_iter().flatten() {
        line.push_span("   ");
        line.push_span(Span::styled(world.keymap.label(action), theme.key));
        line.push_span(Span::styled(text, theme.text));
    }
    line
}

fn next_rejoin(job: &Job) -> Option<&str> {
    job.rejoin.as_deref().filter(|_| matches!(job.ended, Some((_, JobOutcome::Done))))
}

/// The command that the operator has to run now.
fn pending_command(job: &Job) -> Option<&str> {
    let waiting = job.steps.iter().find(|step| matches!(step.state, StepState::NeedsOperator(_)));
    waiting.map(|step| &*step.command).or(next_rejoin(job))
}

impl Overlay for Running {
    fn press(&mut self, key: KeyEvent, world: &mut World) -> Option<Vec<Request>> {
        let job = world.jobs.get(self.job_id)?;
        let n_lines = self.lines(job, world, usize::from(WIDTH) - 4).len();
        match world.keymap.action(key)? {
            Action::Open => Some(vec![Request::Close]),
            // The palette opens here too. If it did not, the characters of a typed command would be treated as key
            // bindings.
            Action::Palette => Some(vec![Request::open(Palette::new(""))]),
            Action::Copy | Action::CopyRow => {
                Some(crate::export::copy_text(pending_command(job)?.to_owned()))
            }
            Action::Menu if job.ended.is_some() => open_undo(self.job_id, world)
                .map(|plan| std::iter::once(Request::Close).chain(plan).collect()),
            Action::Menu => {
                world.jobs.get_mut(self.job_id)?.is_stopping = true;
                Some(vec![Request::Do(Effect::Stop)])
            }
            action => self.scroll.scroll_text(action, n_lines).then(Vec::new),
        }
    }

    fn hints(&self, world: &World) -> Vec<(String, &'static str)> {
        let (job, key) = (world.jobs.get(self.job_id), |action| world.keymap.label(action));
        let copy = job.and_then(pending_command).map(|_| (key(Action::Copy), "copy command"));
        let Some(job) = job.filter(|job| job.ended.is_none()) else {
            let undo = job.filter(|job| job.can_undo()).map(|_| (key(Action::Menu), "undo"));
            return undo.into_iter().chain(copy).chain([("Esc".into(), "close")]).collect();
        };
        let is_restore = job.undo_file.is_some();
        let stop = if is_restore { "stop" } else { "stop after this step" };
        // Once the action has stopped, the same key means undo, so it is not offered twice.
        let stop = (!job.is_stopping).then(|| (key(Action::Menu), stop));
        copy.into_iter().chain([("Esc".into(), "run in background")]).chain(stop).collect()
    }

    fn draw(&self, world: &World, buffer: &mut Buffer) {
        let Some(job) = world.jobs.get(self.job_id) else { return };
        let theme = &world.look.theme;
        let (n_done, n_steps) = job.count();
        let end = job.ended.as_ref().map_or(world.now, |(at, _)| *at);
        let took = short_age(end.duration_since(job.begun).unsigned_abs());
        let width = text_width(buffer.area, WIDTH);
        let steps = format!(": {n_done} of {n_steps} steps, {took}");
        let room = width.saturating_sub(steps.width());
        let title = clip(&job.title, room, world.look.symbols.cut) + &steps;
        let footer = match &job.ended {
            Some((_, JobOutcome::Done)) => {
                result_line(Span::styled("done", theme.good), job, world)
            }
            Some(_) if job.wrote_nothing() => {
                result_line(Span::styled(NOTHING_WRITTEN, theme.critical), job, world)
            }
            Some(_) if job.undo_file.is_some() => {
                result_line(Span::styled("not every key was written", theme.critical), job, world)
            }
            Some(_) => {
                let is_early = job.steps.iter().any(|step| step.state == StepState::Waiting);
                let text =
                    if is_early { "stopped: the remaining steps were not run" } else { "stopped" };
                Line::styled(text, theme.critical)
            }
            None if job.is_stopping && job.undo_file.is_some() => {
                Line::styled("stopping", theme.warning)
            }
            None if job.is_stopping => Line::styled("stopping after this step", theme.warning),
            None => {
                let votes = votes(&world.cluster).unwrap_or_default();
                Line::styled(format!("cluster: {votes}"), theme.quiet)
            }
        };
        let lines = self.lines(job, world, width);
        let dialog = Dialog::new(&title, &lines, WIDTH).scrolled(&self.scroll);
        dialog.footer(footer).draw(&world.look, buffer);
    }
}

/// Asks for confirmation before quitting while an action runs. *Stay* is the default.
#[derive(Debug)]
pub struct ConfirmQuit;

impl Overlay for ConfirmQuit {
    fn press(&mut self, key: KeyEvent, world: &mut World) -> Option<Vec<Request>> {
        Some(match key.code {
            KeyCode::Enter | KeyCode::Esc => vec![Request::Close],
            // The action may have ended while the dialog was open.
            KeyCode::Char('s') if world.jobs.running().is_none() => vec![Request::Do(Effect::Quit)],
            KeyCode::Char('s') => {
                world.quit_after_action = true;
                let status_message = Request::ShowMessage("quitting after this step".into());
                // A restore is a single step, which stopping would leave half done.
                let stop = world.jobs.running().filter(|job| job.undo_file.is_none());
                let stop = stop.map(|_| Request::Do(Effect::Stop));
                stop.into_iter().chain([Request::Close, status_message]).collect()
            }
            _ if world.keymap.action(key) == Some(Action::Palette) => {
                vec![Request::Close, Request::open(Palette::new(""))]
            }
            _ => Vec::new(),
        })
    }

    fn hints(&self, _world: &World) -> Vec<(String, &'static str)> {
        vec![("Enter".into(), "stay"), ("s".into(), "stop after this step, then quit")]
    }

    fn draw(&self, world: &World, buffer: &mut Buffer) {
        let theme = &world.look.theme;
        let title = world.jobs.running().map_or_else(String::new, |job| job.title.clone());
        let lines = [
            Line::styled(format!("Still running: {title}"), theme.text),
            Line::styled("A step that has started cannot be cancelled.", theme.quiet),
        ];
        let footer = Line::from(vec![
            Span::styled("[ Stay ]   ", theme.button),
            Span::styled("s", theme.key),
            Span::styled(" stop after this step, then quit", theme.text),
        ]);
        Dialog::new("Quit?", &lines, 72).footer(footer).draw(&world.look, buffer);
    }
}
