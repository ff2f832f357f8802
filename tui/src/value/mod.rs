//! Renders a stored value as text, indented JSON, a Kubernetes object or hex, and diffs two values.

mod document;
mod edit;
mod hex;
mod json;
mod json_style;
mod render;
mod syntax;
mod validity;
mod view;
mod yaml_depth;

pub use document::Document;
pub use edit::edit_diff;
pub use json_style::{as_edited, as_stored};
pub use quorate_kubernetes::is_secret;
pub use render::{RenderJob, Rendered};
pub use syntax::Token;
pub use validity::syntax_warning;
pub use view::{View, views};
