//! The dashboard's top-level state: shared data, the screen stack and the overlays.

use super::{Location, Overlay, Screen, World};
use crate::screens;

#[derive(Debug)]
pub struct App {
    pub world: World,
    /// The navigation stack. The bottom screen is always the overview or, with `--open`, the file's key tree.
    pub stack: Vec<Box<dyn Screen>>,
    /// Closed screens, which keep their filter, sort order and position.
    pub(super) parked: Vec<Box<dyn Screen>>,
    /// Open overlays, topmost last.
    pub overlays: Vec<Box<dyn Overlay>>,
    /// A message shown until the next key press.
    pub notice: Option<String>,
    /// Whether the last key was Ctrl-C while an action was running.
    pub(super) is_quit_pending: bool,
    /// Whether the last key was an Esc that would have left the cluster.
    pub(super) is_picker_pending: bool,
}

impl App {
    /// Starts on the overview, or on the keys of a file.
    pub fn new(world: World) -> Self {
        let first = match world.settings.file {
            Some(_) => Location::PastKeys(Vec::new()),
            None => Location::Members,
        };
        Self {
            world,
            stack: vec![screens::create(&first)],
            parked: Vec::new(),
            overlays: Vec::new(),
            notice: None,
            is_quit_pending: false,
            is_picker_pending: false,
        }
    }

    pub fn screen(&self) -> &dyn Screen {
        // The first screen is never popped, so the stack is not empty.
        self.stack[self.stack.len() - 1].as_ref()
    }

    /// The breadcrumb for the header.
    pub fn path(&self) -> Vec<String> {
        let breadcrumbs = self.stack.iter().map(|screen| screen.breadcrumb(&self.world));
        // The first screen is only named when it is the current screen.
        let skipped = usize::from(self.stack.len() > 1);
        let path = std::iter::once(self.world.name()).chain(breadcrumbs.skip(skipped));
        path.map(|segment| self.world.look.symbols.displayed(&segment).into_owned()).collect()
    }
}
