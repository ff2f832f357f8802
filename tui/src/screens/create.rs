//! Creates the screen for a place. Screens that were open before are reused instead, with their filter and sort order.

use super::alarms::Alarms;
use super::auth::Access;
use super::charts::Charts;
use super::events::Events;
use super::findings::Findings;
use super::key::KeyScreen;
use super::keys::Keys;
use super::leases::LeaseScreen;
use super::member::MemberScreen;
use super::members::Members;
use super::watch::Watch;
use crate::app::{Place, Screen};

pub fn create(place: &Place) -> Box<dyn Screen> {
    match place {
        Place::Members => Box::new(Members::default()),
        Place::Member(id) => Box::new(MemberScreen::new(*id)),
        Place::Findings(_) => Box::new(Findings::default()),
        Place::Charts(_) => Box::new(Charts::default()),
        Place::Keys(_) => Box::new(Keys::default()),
        Place::Key(_) | Place::Version { .. } => Box::new(KeyScreen::default()),
        Place::Watch(_) => Box::new(Watch::default()),
        Place::Leases => Box::new(LeaseScreen::default()),
        Place::Auth => Box::new(Access::default()),
        Place::Alarms => Box::new(Alarms::default()),
        Place::Events => Box::new(Events::default()),
    }
}
