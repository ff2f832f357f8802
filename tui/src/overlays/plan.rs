//! The plan dialog: impact, checks, steps and rollback. Only `y` or the cluster's full name confirms a plan. Otherwise
//! Enter and Esc cancel.

use std::cell::Cell;
use std::time::Duration;

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use jiff::Timestamp;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use unicode_width::UnicodeWidthStr;

use quorate_cluster::plan::{
    Action as StepAction, Check, Confirmation, Operation, Plan, Step, Verdict, script,
};

use super::Palette;
use super::frame::{CANCEL, Dialog, confirmation, text_width};
use crate::actions::Intent;
use crate::app::{Effect, Mode, Overlay, Request, World};
use crate::keymap::Action;
use crate::style::{bytes, clip, wrap};
use crate::value::{Token, syntax_warning};
use crate::widgets::{Input, Scroll};

const WIDTH: u16 = 118;
const LABEL_WIDTH: usize = 10;
/// From this terminal height on, blank lines separate the sections.
const SPACED_HEIGHT_MIN: u16 = 36;

/// A `put` command contains its whole value. Only this many bytes of it are shown, so that drawing stays quick.
const COMMAND_SHOWN_MAX: usize = 4096;

/// Confirmation is disabled for this long after the plan changes.
const CHANGE_PAUSE: Duration = Duration::from_secs(1);
const JUST_CHANGED: &str = "the plan just changed: review it again";

#[derive(Debug)]
pub struct PlanDialog {
    intent: Intent,
    plan: Plan,
    /// Whether the plan writes a hidden value. Finding out decodes the value, so it is done once.
    is_value_hidden: bool,
    /// What an edit changes in the value.
    diff: Vec<(Token, String)>,
    /// Where a put breaks the syntax that the value had.
    syntax_warning: Option<String>,
    /// When a new snapshot last changed the plan enough to need another review.
    changed_at: Option<Timestamp>,
    input: Input,
    scroll: Scroll,
    /// Whether these exact steps have been drawn. Only a plan that was displayed can be confirmed.
    was_displayed: Cell<bool>,
}

impl PlanDialog {
    pub fn open(operation: Operation, world: &World) -> Request {
        Request::open(Self::of(Intent::of(operation, world), world))
    }

    pub fn of(intent: Intent, world: &World) -> Self {
        let plan = intent.plan(world);
        let is_value_hidden = plan.steps.iter().any(|step| match &step.action {
            StepAction::Put { key, value, .. } => world.settings.is_value_hidden(key, value),
            _ => false,
        });
        Self {
            plan,
            is_value_hidden,
            syntax_warning: broken_syntax(&intent, is_value_hidden, world),
            intent,
            diff: Vec::new(),
            changed_at: None,
            input: Input::default(),
            scroll: Scroll::default(),
            was_displayed: Cell::new(false),
        }
    }

    pub fn with_diff(self, diff: Vec<(Token, String)>) -> Self {
        Self { diff, ..self }
    }

    /// Why the plan cannot be confirmed now.
    fn why_unconfirmable(&self, world: &World) -> Option<String> {
        if let Some(check) = self.plan.blocking() {
            return Some(format!("BLOCKED: {}", check.found));
        }
        if world.mode == Mode::ReadOnly && self.plan.changes_cluster() {
            return Some("read-only: type :write to enable actions".into());
        }
        if let Some(job) = world.jobs.running() {
            return Some(format!("another action is running: {}", job.title));
        }
        self.has_just_changed(world).then(|| JUST_CHANGED.to_owned())
    }

    fn has_just_changed(&self, world: &World) -> bool {
        self.changed_at.is_some_and(|at| world.now.duration_since(at).unsigned_abs() < CHANGE_PAUSE)
    }

    /// Whether the key belongs to a confirmation of the plan as it was before a change. The rest of a typed name must
    /// not trigger key bindings, and its Enter must not cancel the dialog.
    fn confirms_outdated_plan(&self, key: KeyEvent, world: &World) -> bool {
        let confirms = match (key.code, self.plan.confirmation) {
            (KeyCode::Char('y'), Confirmation::Simple) | (KeyCode::Enter, Confirmation::Typed) => {
                true
            }
            (KeyCode::Char(letter), Confirmation::Typed) => world.name().contains(letter),
            _ => false,
        };
        let is_unseen = self.changed_at.is_some() && !self.was_displayed.get();
        confirms && (is_unseen || self.has_just_changed(world))
    }

    fn confirm(&mut self, world: &mut World) -> Vec<Request> {
        if !self.was_displayed.get() {
            return Vec::new();
        }
        if let Some(reason) = self.why_unconfirmable(world) {
            return vec![Request::ShowMessage(reason)];
        }
        vec![Request::Begin(Box::new(self.intent.clone()), Box::new(self.plan.clone()))]
    }

    /// Whether a key press copies the commands, instead of being typed into the confirmation field. It copies only
    /// while the field is empty and the cluster name does not start with that letter.
    fn is_copy_key(&self, letter: char, key: KeyEvent, world: &World) -> bool {
        matches!(world.keymap.action(key), Some(Action::Copy | Action::CopyRow))
            && self.input.text().is_empty()
            && !world.name().starts_with(letter)
    }

    /// A step's command, unless it contains a hidden value.
    fn command<'a>(&self, step: &'a Step) -> &'a str {
        match step.action {
            StepAction::Put { .. } if self.is_value_hidden => {
                "# the command is not shown, because it contains a hidden value"
            }
            _ => &step.command,
        }
    }

    /// The plan for the latest snapshot. For a put, only the checks can change. So it is planned with an empty value
    /// and keeps its old steps, which avoids shell-quoting a large value on every poll.
    fn replanned(&self, world: &World) -> Plan {
        let Intent::Operation(Operation::Put { key, read_at, lease, .. }) = &self.intent else {
            return self.intent.plan(world);
        };
        let (key, read_at, lease) = (key.clone(), *read_at, *lease);
        let empty = Operation::Put { key, value: Vec::new(), read_at, lease };
        let (title, steps) = (self.plan.title.clone(), self.plan.steps.clone());
        Plan { title, steps, ..Intent::Operation(empty).plan(world) }
    }

    /// The commands to copy. A blocked plan's commands are commented out, since their recipient may not have seen why.
    fn commands(&self, world: &World) -> String {
        if world.newest().round == 0 {
            // The endpoints are not known yet.
            return String::new();
        }
        let commands: Vec<&str> = self.plan.steps.iter().map(|step| self.command(step)).collect();
        // A checkpoint is a step that changes nothing, at which the plan may stop or wait. A pasted script would not
        // stop there, so such a plan is copied as comments.
        let has_checkpoint =
            commands.len() > 1 && self.plan.steps.iter().any(|step| !step.action.changes_cluster());
        let text = match has_checkpoint {
            false => script(&commands),
            true => {
                let steps = self.plan.steps.iter().zip(commands).zip(1..);
                let steps = steps.map(|((step, command), number)| {
                    format!("# {number}. {}\n#    {command}", step.what)
                });
                steps.collect::<Vec<_>>().join("\n")
            }
        };
        let Some(check) = self.plan.blocking() else { return text };
        let why = format!("BLOCKED: {}", check.found);
        let lines = why.lines().chain(text.lines());
        lines.map(|line| format!("# {line}")).collect::<Vec<_>>().join("\n")
    }

    fn lines(&self, world: &World, width: usize) -> Vec<Line<'static>> {
        let theme = &world.look.theme;
        let mut lines = Vec::new();
        let room = width.saturating_sub(LABEL_WIDTH);
        // Appends wrapped `text`, after a section `label` and a `marker` such as a verdict or a step number.
        let mut push = |label: &str, marker: (&str, Style), text: &str, style: Style| {
            if !label.is_empty() && !lines.is_empty() && world.size.1 >= SPACED_HEIGHT_MIN {
                lines.push(Line::default());
            }
            let parts =
                wrap(text, room.saturating_sub(marker.0.width()).max(20), &world.look.symbols);
            for (at, part) in parts.into_iter().enumerate() {
                let label = if at == 0 { label } else { "" };
                let word = if at == 0 { marker.0.to_owned() } else { " ".repeat(marker.0.width()) };
                lines.push(Line::from(vec![
                    Span::styled(format!("{label:<LABEL_WIDTH$}"), theme.title),
                    Span::styled(word, marker.1),
                    Span::styled(part, style),
                ]));
            }
        };
        // First, so that a long diff cannot push it off the screen.
        if let Some(warning) = &self.syntax_warning {
            let word = format!("{:<9}", Verdict::Warns.label());
            push("SYNTAX", (&word, theme.warning), warning, theme.warning);
        }
        for (at, (token, line)) in self.diff.iter().enumerate() {
            push(if at == 0 { "CHANGES" } else { "" }, ("", theme.text), line, token.style(theme));
        }
        for (at, effect) in self.plan.effects.iter().enumerate() {
            push(if at == 0 { "IMPACT" } else { "" }, ("", theme.text), effect, theme.strong);
        }
        for (at, check) in self.plan.checks.iter().enumerate() {
            let label = if at == 0 { "CHECKS" } else { "" };
            let word = format!("{:<9}", check.verdict.label());
            let style = match check.verdict {
                Verdict::Holds => theme.text,
                Verdict::Warns => theme.warning,
                Verdict::Blocks => theme.critical,
            };
            let word_style = if check.verdict == Verdict::Holds { theme.good } else { style };
            push(label, (&word, word_style), &check.found, style);
        }
        for (at, step) in self.plan.steps.iter().enumerate() {
            let label = if at == 0 { "STEPS" } else { "" };
            push(label, (&format!("{:<3}", at + 1), theme.text), &step.what, theme.text);
            push("", ("   ", theme.text), &abridged(self.command(step)), theme.quiet);
        }
        push("ROLLBACK", ("", theme.text), &self.plan.undo, theme.text);
        lines
    }

    fn footer(&self, world: &World) -> Vec<Span<'static>> {
        let Some(reason) = self.why_unconfirmable(world) else {
            let is_typed = self.plan.confirmation == Confirmation::Typed;
            return confirmation(is_typed.then_some(&self.input), world);
        };
        let theme = &world.look.theme;
        let style = if self.plan.is_blocked() { theme.critical } else { theme.warning };
        vec![Span::styled(CANCEL, theme.button), Span::styled(reason, style)]
    }
}

impl Overlay for PlanDialog {
    fn press(&mut self, key: KeyEvent, world: &mut World) -> Option<Vec<Request>> {
        let is_plain = !key.modifiers.contains(KeyModifiers::CONTROL);
        if is_plain && self.confirms_outdated_plan(key, world) {
            let reason = self.why_unconfirmable(world).unwrap_or_else(|| JUST_CHANGED.to_owned());
            return Some(vec![Request::ShowMessage(reason)]);
        }
        match (key.code, self.plan.confirmation) {
            (KeyCode::Esc, _) => return Some(vec![Request::Close]),
            (KeyCode::Enter, Confirmation::Typed) if self.input.text().trim() == world.name() => {
                return Some(self.confirm(world));
            }
            (KeyCode::Enter, Confirmation::Typed) if !self.input.text().trim().is_empty() => {
                let text = format!("not confirmed: type {} exactly", world.name());
                return Some(vec![Request::ShowMessage(text)]);
            }
            // Cancel has the focus.
            (KeyCode::Enter, _) => return Some(vec![Request::Close]),
            (KeyCode::Char('y'), Confirmation::Simple) if is_plain => {
                return Some(self.confirm(world));
            }
            (KeyCode::Char(letter), Confirmation::Typed)
                if self.is_copy_key(letter, key, world) => {}
            (KeyCode::Char(_) | KeyCode::Backspace, Confirmation::Typed)
                if self.why_unconfirmable(world).is_none() =>
            {
                // Keys pressed before the plan was drawn were meant for something else.
                if self.was_displayed.get() {
                    self.input.press_at_end(key);
                }
                return Some(Vec::new());
            }
            _ => {}
        }
        match world.keymap.action(key)? {
            Action::Copy | Action::CopyRow => Some(crate::export::copy_text(self.commands(world))),
            // Close the dialog, not the program.
            Action::Quit => Some(vec![Request::Close]),
            // Lets the operator type `:write`, as the footer suggests. The plan stays open underneath.
            Action::Palette => Some(vec![Request::open(Palette::new(""))]),
            action => {
                let screen = Rect::new(0, 0, world.size.0, world.size.1);
                let n_lines = self.lines(world, text_width(screen, WIDTH)).len();
                self.scroll.scroll_text(action, n_lines).then(Vec::new)
            }
        }
    }

    /// Plans again. If the steps, the confirmation or the checks need another review, confirmation starts over.
    fn on_snapshot(&mut self, world: &mut World) -> Vec<Request> {
        let mut plan = self.replanned(world);
        let same_steps = plan.steps.len() == self.plan.steps.len()
            && plan
                .steps
                .iter()
                .zip(&self.plan.steps)
                .all(|(a, b)| is_equivalent(&a.action, &b.action));
        if same_steps {
            // Execute exactly the steps that the operator read.
            plan.steps.clone_from(&self.plan.steps);
        }
        if !same_steps
            || plan.confirmation != self.plan.confirmation
            || plan.is_blocked() != self.plan.is_blocked()
            || has_new_failure(&self.plan.checks, &plan.checks)
        {
            self.changed_at = Some(world.now);
            self.was_displayed.set(false);
            self.input = Input::default();
        }
        self.plan = plan;
        Vec::new()
    }

    fn on_close(&mut self) -> Vec<Request> {
        match &self.intent {
            Intent::Restore(restore) => vec![Request::Do(Effect::Forget(restore.query_id))],
            Intent::Operation(_) | Intent::Replace { .. } => Vec::new(),
        }
    }

    fn hints(&self, world: &World) -> Vec<(String, &'static str)> {
        // A letter that starts the cluster's name is typed into the field, so the other copy key is offered instead.
        let starts_name = |label: &String| {
            self.plan.confirmation == Confirmation::Typed && world.name().starts_with(label)
        };
        let copy = Some(world.keymap.label(Action::Copy)).filter(|label| !starts_name(label));
        let copy = copy.unwrap_or_else(|| world.keymap.label(Action::CopyRow));
        let mut hints = vec![("Esc".into(), "cancel")];
        let can_copy = self.input.text().is_empty() && !world.name().starts_with(&copy);
        if self.plan.confirmation == Confirmation::Simple
            || self.why_unconfirmable(world).is_some()
            || can_copy
        {
            hints.push((copy, "copy commands"));
        }
        hints.push((world.look.symbols.arrows.into(), "scroll"));
        hints
    }

    fn draw(&self, world: &World, buffer: &mut Buffer) {
        let width = text_width(buffer.area, WIDTH);
        let lines = self.lines(world, width);
        let symbols = &world.look.symbols;
        let changed = if self.changed_at.is_some() { " (changed)" } else { "" };
        let cluster = format!(" {} {}{changed}", symbols.dot, world.name());
        let room = width.saturating_sub(cluster.width());
        let title = clip(&format!("Plan: {}", self.plan.title), room, symbols.cut) + &cluster;
        let dialog = Dialog::new(&title, &lines, WIDTH).scrolled(&self.scroll);
        dialog.footer(self.footer(world)).with_cursor(world).draw(&world.look, buffer);
        self.was_displayed.set(true);
    }
}

fn broken_syntax(intent: &Intent, is_hidden: bool, world: &World) -> Option<String> {
    let Intent::Operation(Operation::Put { key, value, .. }) = intent else { return None };
    let was = world.replaced.as_ref().filter(|replaced| replaced.key == *key)?.was.as_ref()?;
    syntax_warning(&was.value, value, is_hidden || world.settings.is_value_hidden(key, &was.value))
}

fn abridged(command: &str) -> String {
    let shown = &command[..command.floor_char_boundary(COMMAND_SHOWN_MAX)];
    match command.len() - shown.len() {
        0 => shown.to_owned(),
        more => {
            format!("{shown}\n({} more; copy the commands to get all of it)", bytes(more as u64))
        }
    }
}

/// Compares two steps, ignoring what changes with every poll: the current revision, and the timestamp in a file name.
fn is_equivalent(one: &StepAction, other: &StepAction) -> bool {
    match (one, other) {
        (StepAction::Compact { .. }, StepAction::Compact { .. })
        | (StepAction::SaveKeys { .. }, StepAction::SaveKeys { .. }) => true,
        _ => one == other,
    }
}

/// Whether a check warns or blocks that did not before. A warning that clears needs no second review.
fn has_new_failure(before: &[Check], after: &[Check]) -> bool {
    after.iter().filter(|check| check.verdict != Verdict::Holds).any(|check| {
        // A plan can have the same check once per member.
        let is_alike =
            |other: &&Check| other.wanted == check.wanted && other.verdict == check.verdict;
        let count = |checks: &[Check]| checks.iter().filter(is_alike).count();
        count(after) > count(before)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_failure_needs_another_review() {
        let check = |wanted: &str, found: &str, holds: bool| {
            Check::new(wanted, found, holds, Verdict::Warns)
        };
        let warned = [check("space", "95%", false)];
        assert!(!has_new_failure(&warned, &[check("space", "80%", true)]));
        assert!(!has_new_failure(&warned, &[check("space", "96%", false)]));
        assert!(has_new_failure(&[check("space", "80%", true)], &warned));
        assert!(has_new_failure(&warned, &[check("learner", "full", false)]));
        assert!(has_new_failure(&warned, &[warned[0].clone(), warned[0].clone()]));
    }
}
