//! The progress dialog of a running action, and the confirmation for quitting while it runs. Esc leaves it running.

use crossterm::event::{KeyCode, KeyEvent};
use quorate_cluster::plan::Operation;
use quorate_keyspace::restore::Safeguards;
use ratatui::buffer::Buffer;
use ratatui::text::{Line, Span};
use unicode_width::UnicodeWidthStr;

use super::frame::{Dialog, text_width};
use super::{KeyChange, KeyChangeDialog, Palette, PlanDialog, ProgressDialog};
use crate::actions::{Job, JobOutcome, JobStep, StepState};
use crate::app::{Effect, Overlay, Request, World, votes};
use crate::keymap::Action;
use crate::past::Restore;
use crate::style::{clip, short_age, wrap};
use crate::widgets::Scroll;

const WIDTH: u16 = 100;

#[derive(Debug)]
pub struct Running {
    id: u64,
    scroll: Scroll,
}

impl Running {
    pub fn new(id: u64) -> Self {
        Self { id, scroll: Scroll::default() }
    }

    fn lines(&self, job: &Job, world: &World, width: usize) -> Vec<Line<'static>> {
        let (symbols, theme) = (&world.look.symbols, &world.look.theme);
        let mut lines = Vec::new();
        for JobStep { what, command, state } in &job.steps {
            let (sign, style, more) = match state {
                StepState::Waiting => (" ", theme.quiet, String::new()),
                StepState::Running(since, text) => {
                    let age = short_age(world.now.duration_since(*since).unsigned_abs());
                    let more = match &**text {
                        "" => age,
                        text => format!("{text} {} {age}", symbols.cut),
                    };
                    (symbols.selected, theme.title, more)
                }
                // Show the command for as long as the operator needs to run it.
                StepState::NeedsOperator(_) => (symbols.selected, theme.warning, command.clone()),
                StepState::Done(text) => (symbols.done, theme.good, text.clone()),
                StepState::Failed(reason) => (symbols.critical, theme.critical, reason.clone()),
                StepState::Unknown(reason) => {
                    (symbols.unsure, theme.info, format!("outcome unknown: {reason}"))
                }
            };
            let text = if matches!(state, StepState::Waiting) { theme.quiet } else { theme.text };
            lines.push(Line::from(vec![
                Span::styled(format!("{sign} "), style),
                Span::styled(what.clone(), text),
            ]));
            if !more.trim().is_empty() {
                let parts = wrap(more.trim(), width.saturating_sub(4), &world.look.symbols);
                lines.extend(
                    parts.into_iter().map(|part| Line::styled(format!("    {part}"), theme.quiet)),
                );
            }
        }
        lines
    }
}

/// Opens the plan that undoes an action. The undo applies only if nothing has changed since the action.
pub fn open_undo(id: u64, world: &mut World) -> Option<Vec<Request>> {
    if let Some(file) = world.jobs.get(id)?.undo_file.clone() {
        return Some(ProgressDialog::plan(Restore::Undo(file), None, Safeguards::default(), world));
    }
    let (act, replaced) = world.jobs.get(id)?.back()?;
    if let Operation::Put { key, read_at: 0, lease: 1.., .. } = &act
        && let Some(revision) = world.jobs.get(id)?.replaced_revision()
    {
        // The key's lease may have expired since.
        let change =
            KeyChange::PutBack { key: key.clone(), revision, was: None, is_only_if_gone: true };
        return Some(KeyChangeDialog::ask(change, world));
    }
    world.replaced = Some(replaced);
    Some(vec![Request::OpenOverlay(Box::new(PlanDialog::new(act, world)))])
}

fn result_line(result: Span<'static>, job: &Job, world: &World) -> Line<'static> {
    let (theme, mut line) = (&world.look.theme, Line::from(result));
    if job.can_undo() {
        line.push_span("   ");
        line.push_span(Span::styled(world.keymap.label(Action::Menu, false), theme.key));
        line.push_span(Span::styled(" undo this change", theme.text));
    }
    line
}

fn pending_manual_step(job: &Job) -> Option<&JobStep> {
    job.steps.iter().find(|step| matches!(step.state, StepState::NeedsOperator(_)))
}

impl Overlay for Running {
    fn press(&mut self, key: KeyEvent, world: &mut World) -> Option<Vec<Request>> {
        let n_lines = world
            .jobs
            .get(self.id)
            .map_or(0, |job| self.lines(job, world, usize::from(WIDTH) - 4).len());
        match world.keymap.action(key)? {
            Action::Open => Some(vec![Request::Close]),
            // The palette opens here too. If it did not, the characters of a typed command would be treated as key
            // bindings.
            Action::Palette => Some(vec![Request::OpenOverlay(Box::new(Palette::new("")))]),
            Action::Copy | Action::CopyRow => {
                let step = pending_manual_step(world.jobs.get(self.id)?)?;
                Some(crate::export::copy_text(step.command.clone()))
            }
            Action::Menu if world.jobs.get(self.id)?.ended.is_some() => open_undo(self.id, world)
                .map(|plan| std::iter::once(Request::Close).chain(plan).collect()),
            Action::Menu => {
                let job = world.jobs.get_mut(self.id)?;
                job.is_stopping = true;
                Some(vec![Request::Do(Effect::Stop)])
            }
            action => self.scroll.scroll_text(action, n_lines).then(Vec::new),
        }
    }

    fn hints(&self, world: &World) -> Vec<(String, &'static str)> {
        let is_running = world.jobs.get(self.id).is_some_and(|job| job.ended.is_none());
        if is_running {
            let stop = world.keymap.label(Action::Menu, false);
            let is_restore = world.jobs.get(self.id).is_some_and(|job| job.undo_file.is_some());
            let when = if is_restore { "stop" } else { "stop after this step" };
            let mut hints = vec![("Esc".into(), "run in background"), (stop, when)];
            if world.jobs.get(self.id).is_some_and(|job| pending_manual_step(job).is_some()) {
                hints.insert(0, (world.keymap.label(Action::Copy, false), "copy command"));
            }
            hints
        } else {
            let mut hints = vec![("Esc".into(), "close")];
            if world.jobs.get(self.id).is_some_and(Job::can_undo) {
                hints.insert(0, (world.keymap.label(Action::Menu, false), "undo"));
            }
            hints
        }
    }

    fn draw(&self, world: &World, buffer: &mut Buffer) {
        let Some(job) = world.jobs.get(self.id) else { return };
        let theme = &world.look.theme;
        let (n_done, n_steps) = job.count();
        let last = job.ended.as_ref().map_or(world.now, |(at, _)| *at);
        let took = short_age(last.duration_since(job.begun).unsigned_abs());
        let width = text_width(buffer.area, WIDTH);
        let steps = format!(": {n_done} of {n_steps} steps, {took}");
        let room = width.saturating_sub(steps.width());
        let title = clip(&job.title, room, world.look.symbols.cut) + &steps;
        let footer = match &job.ended {
            Some((_, JobOutcome::Done)) => {
                result_line(Span::styled("done", theme.good), job, world)
            }
            Some(_) if job.undo_file.is_some() => {
                result_line(Span::styled("not every key was written", theme.critical), job, world)
            }
            Some(_) => {
                let is_left = job.steps.iter().any(|step| step.state == StepState::Waiting);
                let text =
                    if is_left { "stopped: the remaining steps were not run" } else { "stopped" };
                Line::styled(text, theme.critical)
            }
            None if job.is_stopping => Line::styled("stopping after this step", theme.warning),
            None => {
                let votes = votes(&world.cluster).unwrap_or_default();
                Line::styled(format!("cluster: {votes}"), theme.quiet)
            }
        };
        let dialog = Dialog {
            title: &title,
            lines: &self.lines(job, world, width),
            footer: Some(footer),
            scroll: &self.scroll,
            selected: None,
            width: WIDTH,
        };
        dialog.draw(&world.look, buffer);
    }
}

/// Asks for confirmation before quitting while an action runs. *Stay* is the default.
#[derive(Debug, Default)]
pub struct Leave {
    scroll: Scroll,
}

impl Overlay for Leave {
    fn press(&mut self, key: KeyEvent, world: &mut World) -> Option<Vec<Request>> {
        Some(match key.code {
            KeyCode::Enter | KeyCode::Esc => vec![Request::Close],
            KeyCode::Char('s') => {
                world.is_leaving = true;
                let status_message = Request::ShowMessage("quitting after this step".into());
                // A restore is a single step, which stopping would leave half done.
                let stop = world.jobs.running().filter(|job| job.undo_file.is_none());
                let stop = stop.map(|_| Request::Do(Effect::Stop));
                stop.into_iter().chain([Request::Close, status_message]).collect()
            }
            _ if world.keymap.action(key) == Some(Action::Palette) => {
                vec![Request::Close, Request::OpenOverlay(Box::new(Palette::new("")))]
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
        let dialog = Dialog {
            title: "Quit?",
            lines: &lines,
            footer: Some(footer),
            scroll: &self.scroll,
            selected: None,
            width: 72,
        };
        dialog.draw(&world.look, buffer);
    }
}
