//! The scrollable text of a value or a diff. It is rendered once, in the background if it is large, so a key press or a
//! frame only ever touches the visible rows.

use std::sync::Arc;

use ratatui::text::Line;

use crate::app::{Effect, Request, World};
use crate::keymap::Action;
use crate::query::{KeyValue, Reply, Response};
use crate::style::{Area, bytes};
use crate::value::{RenderJob, Rendered, View};
use crate::widgets::{Scroll, TextView};

/// Values up to this size are rendered at once, which takes less time than a frame and avoids a flicker.
const INLINE_BYTES_MAX: usize = 8 << 10;

/// What a pane shows. `None` is a key that does not exist.
pub enum Content<'a> {
    Value(&'a Arc<KeyValue>),
    Diff { old: Option<&'a Arc<KeyValue>>, new: Option<&'a Arc<KeyValue>> },
}

#[derive(Debug, Default)]
pub struct ValuePane {
    pub text: TextView,
    /// The view that the operator has chosen.
    view: Option<View>,
    is_revealed: bool,
    /// Whether any value shown in this pane so far was secret. If so, all its values are hidden until revealed.
    is_secret: bool,
    /// The rendering that the screen needs now.
    wanted: Option<RenderJob>,
    /// The background job and its query ID. At most one job runs at a time, however fast keys are pressed.
    running: Option<(u64, RenderJob)>,
    /// Whether that job is for a key that the pane no longer shows.
    is_running_obsolete: bool,
    /// The last finished job and its result.
    done: Option<(RenderJob, Arc<Rendered>)>,
}

impl ValuePane {
    /// Sets the content, and renders it unless that has been done. Cheap if nothing has changed.
    pub fn show(
        &mut self,
        content: Option<Content<'_>>,
        width: u16,
        world: &mut World,
    ) -> Vec<Request> {
        let Some(content) = content else {
            (self.wanted, self.done) = (None, None);
            return Vec::new();
        };
        let (old, new, is_diff) = match content {
            Content::Value(value) => (None, Some(value), false),
            Content::Diff { old, new } => (old, new, true),
        };
        self.is_secret |= new.or(old).is_some_and(|pair| world.settings.is_hidden(&pair.key));
        let job = self.wanted.insert(RenderJob {
            new: new.cloned(),
            old: old.cloned(),
            is_diff,
            view: self.view,
            width: usize::from(width),
            is_utf8: world.look.symbols.is_utf8,
            encryption: world.settings.encryption.clone(),
        });
        if self.done.as_ref().is_some_and(|(done, _)| *done == *job) {
            return Vec::new();
        }
        let job = job.clone();
        if job.n_bytes() <= INLINE_BYTES_MAX {
            let rendered = Arc::new(job.run());
            self.finish(job, rendered);
        } else if self.running.is_none() {
            let query_id = world.next_query_id();
            self.running = Some((query_id, job.clone()));
            return vec![Request::Do(Effect::Render { query_id, job: Box::new(job) })];
        }
        Vec::new()
    }

    /// Prepares for another key. A running job cannot be cancelled, so the next one still waits for it.
    pub fn reset(&mut self) {
        let running = self.running.take();
        *self = Self { is_running_obsolete: running.is_some(), running, ..Self::default() };
    }

    fn finish(&mut self, job: RenderJob, rendered: Arc<Rendered>) {
        self.is_secret |= rendered.is_secret;
        self.text.show(Arc::clone(&rendered.document));
        self.done = Some((job, rendered));
    }

    pub fn on_reply(&mut self, query_id: u64, reply: &Response) {
        if let Ok(Reply::Rendered(rendered)) = reply
            && let Some((_, job)) = self.running.take_if(|(own, _)| *own == query_id)
            && !std::mem::take(&mut self.is_running_obsolete)
        {
            self.finish(job, Arc::clone(rendered));
        }
    }

    /// The rendering of the current content. After a resize, the one for the old width serves until the next is ready.
    pub fn rendered(&self) -> Option<&Rendered> {
        let (wanted, (done, rendered)) = self.wanted.as_ref().zip(self.done.as_ref())?;
        (RenderJob { width: wanted.width, ..done.clone() } == *wanted).then_some(&**rendered)
    }

    /// Like [`ValuePane::rendered`], for copying or exporting. The error is a message for the operator.
    pub fn visible(&self, world: &World) -> Result<&Rendered, String> {
        let Some(wanted) = &self.wanted else { return Err("there is no value".into()) };
        if self.is_secret && !self.is_revealed {
            let size = wanted.new.as_ref().or(wanted.old.as_ref()).map_or(0, |pair| pair.size);
            let key = world.keymap.label(Action::Reveal);
            return Err(format!("value hidden ({}); press {key} to reveal it", bytes(size)));
        }
        // Whether a value is a Secret is not known until it is rendered.
        self.rendered().ok_or_else(|| "formatting the value".into())
    }

    pub fn handle_action(&mut self, action: Action) {
        match (action, self.rendered()) {
            (Action::Reveal, _) => self.is_revealed = !self.is_revealed,
            (Action::View, Some(rendered)) => {
                (self.view, self.text.scroll) = (Some(rendered.next_view), Scroll::default());
            }
            (action, Some(_)) => self.text.handle_action(action),
            (_, None) => {}
        }
    }

    pub fn draw(&self, world: &World, area: &mut Area<'_>) {
        match self.visible(world) {
            Ok(_) => self.text.draw(world, area),
            Err(_) if self.wanted.is_none() => {}
            Err(reason) => area.line(&Line::styled(reason, world.look.theme.quiet)),
        }
    }
}
