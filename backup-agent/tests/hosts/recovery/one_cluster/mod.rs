//! There is one cluster at a time: `recover` refuses while the old one shows life, a rehearsal leaves it alone, and its
//! agents stop its writes if it returns.

mod generated;
mod journeys;
mod reports;
mod site;
