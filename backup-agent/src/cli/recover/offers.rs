//! The wizard's choices between a plan that the planner recommends and its alternatives.

use quorate_backup::error::BackupError;
use quorate_context::Menu;
use quorate_recovery::error::Result;
use quorate_recovery::{Answer, Comparison, Offer, Recovery, Task};

use super::dialogue::{Dialogue, Reply, left};
use super::manual::pick_source;
use super::screen::say;
use super::states::{self, Occasion, Pick};

impl Dialogue<'_> {
    /// A plan that is not chosen is dropped here, which releases its lock on an earlier journal.
    pub async fn choose(&mut self, offer: Offer) -> Result<Reply> {
        match offer {
            Offer::States(recovery, compared) => self.choose_state(recovery, &compared).await,
            Offer::ManualSources(recovery, compared) => {
                let picked = pick_source(self.ui(), &compared).ok_or(BackupError::Cancelled)?;
                self.apply(Answer::ManualSource(picked));
                Ok(if picked == 0 { Reply::Done(Task::Recovery(recovery)) } else { Reply::Retry })
            }
            Offer::FileWithWal(task) => self.choose_wal(task),
            Offer::FileAlone(reason) => {
                if let Some(reason) = reason {
                    say(self.ui(), &format!("Only the file can be used: {reason}."));
                }
                Ok(Reply::Answer(Answer::FileAlone))
            }
        }
    }

    async fn choose_state(&mut self, best: Box<Recovery>, compared: &Comparison) -> Result<Reply> {
        // The default is applied first, so that the menu is shown only once.
        self.apply(Answer::BestState);
        let state = match states::ask_among_best(self.ui(), compared, &self.flags.place) {
            Some(Pick::Best) => return Ok(Reply::Done(Task::Recovery(best))),
            Some(Pick::Other(state)) => Some(state),
            Some(Pick::Earlier) => states::ask_any(
                self.ui(),
                self.catalogue().await.as_ref(),
                Some(&compared.sources[0].cluster_id),
                Occasion::Earlier,
                &self.flags.place,
            ),
            None => None,
        };
        let state = state.ok_or_else(|| left("`recover --dry-run -v` compares all sources."))?;
        Ok(Reply::Answer(Answer::State(state)))
    }

    fn choose_wal(&mut self, with_wal: Task) -> Result<Reply> {
        // The default is applied first, so that the menu is shown only once.
        self.apply(Answer::FileAlone);
        let mut menu = Menu::new();
        menu.add("The file, and the later writes in the member's WAL (--with-wal)", true);
        menu.add("Only the file, without the later writes", false);
        let is_wanted = menu
            .ask(self.ui(), "Which state do you want back?")
            .ok_or_else(|| left("Add --dry-run to see either plan."))?;
        if !is_wanted {
            return Ok(Reply::Retry);
        }
        self.apply(Answer::FileWithWal);
        Ok(Reply::Done(with_wal))
    }
}
