//! Creates a new screen for a location. Navigation calls this only if it has no earlier instance of that screen to
//! reuse, with its filter and sort order.

use super::alarms::Alarms;
use super::auth::Access;
use super::backups::BackupsScreen;
use super::changed_key::ChangedKey;
use super::changes::Changes;
use super::charts::Charts;
use super::events::Events;
use super::findings::Findings;
use super::key::KeyScreen;
use super::keys::Keys;
use super::leases::LeaseScreen;
use super::load::LoadScreen;
use super::log::LogScreen;
use super::member::MemberScreen;
use super::members::Members;
use super::watch::Watch;
use crate::app::{Location, Screen};

pub fn create(location: &Location) -> Box<dyn Screen> {
    match location {
        Location::Members => Box::new(Members::default()),
        Location::Member(id) => Box::new(MemberScreen::new(*id)),
        Location::Log { .. } => Box::new(LogScreen::default()),
        Location::Findings(_) => Box::new(Findings::default()),
        Location::Charts(_) => Box::new(Charts::default()),
        Location::Keys(_) | Location::PastKeys(_) => Box::new(Keys::new(location.origin())),
        Location::Key(_) | Location::Version { .. } | Location::PastKey(_) => {
            Box::new(KeyScreen::new(location.origin()))
        }
        Location::Backups => Box::new(BackupsScreen::default()),
        Location::Changes(_) => Box::new(Changes::default()),
        Location::ChangedKey(_) => Box::new(ChangedKey::default()),
        Location::Watch(_) => Box::new(Watch::default()),
        Location::Leases(_) => Box::new(LeaseScreen::default()),
        Location::Load(_) => Box::new(LoadScreen::default()),
        Location::Auth => Box::new(Access::default()),
        Location::Alarms => Box::new(Alarms::default()),
        Location::Events => Box::new(Events::default()),
    }
}
