//! The wizard's choices between a plan that the planner recommends and its alternatives.

use quorate_backup::error::BackupError;
use quorate_context::Menu;
use quorate_recovery::error::Result;
use quorate_recovery::{Comparison, Offer, Recovery, Task, WalChoice, Wanted};

use super::dialogue::{Dialogue, Reply, left};
use super::manual::pick_source;
use super::screen::say;
use super::states::{Occasion, Pick, ask_among_best};

impl Dialogue<'_> {
    /// A plan that is not chosen is dropped here, which releases its lock on an earlier journal.
    pub async fn choose(&mut self, offer: Offer) -> Result<Reply> {
        match offer {
            Offer::States(recovery, compared) => self.choose_state(recovery, &compared).await,
            Offer::ManualSources(recovery, compared) => {
                let picked = pick_source(self.ui(), &compared).ok_or(BackupError::Cancelled)?;
                self.options.manual.picked = Some(picked);
                Ok(if picked == 0 { Reply::Done(Task::Recovery(recovery)) } else { Reply::Retry })
            }
            Offer::FileWithWal(task) => self.choose_wal(task),
            Offer::FileAlone(reason) => {
                if let Some(reason) = reason {
                    say(self.ui(), &format!("Only the file can be used: {reason}."));
                }
                self.options.wal = WalChoice::Automatic;
                Ok(Reply::Retry)
            }
        }
    }

    async fn choose_state(&mut self, best: Box<Recovery>, compared: &Comparison) -> Result<Reply> {
        // The default is applied first, so that the menu is shown only once.
        self.options.source = Wanted::Best;
        let unchosen = || left("`recover --dry-run -v` compares all sources.");
        match ask_among_best(self.ui(), compared, &self.flags.place).ok_or_else(unchosen)? {
            Pick::Best => return Ok(Reply::Done(Task::Recovery(best))),
            Pick::Other(state) => self.select(state).await,
            Pick::Earlier => {
                let cluster_id = &compared.sources[0].cluster_id;
                self.ask_state(Some(cluster_id), Occasion::Earlier).await.ok_or_else(unchosen)?;
            }
        }
        Ok(Reply::Retry)
    }

    fn choose_wal(&mut self, with_wal: Task) -> Result<Reply> {
        // The default is applied first, so that the menu is shown only once.
        self.options.wal = WalChoice::Automatic;
        let mut menu = Menu::new();
        menu.add("The file, and the later writes in the member's WAL (--with-wal)", true);
        menu.add("Only the file, without the later writes", false);
        let is_wanted = menu
            .ask(self.ui(), "Which state do you want back?")
            .ok_or_else(|| left("Add --dry-run to see either plan."))?;
        if !is_wanted {
            return Ok(Reply::Retry);
        }
        self.options.wal = WalChoice::With;
        Ok(Reply::Done(with_wal))
    }
}
