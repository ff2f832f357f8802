//! `licences BINARY…` prints the third-party notice. It is separate from xtask so that the image build need not compile xtask.

use anyhow::Result;
use licences::Licences;

fn main() -> Result<()> {
    let programs: Vec<String> = std::env::args().skip(1).collect();
    let programs: Vec<&str> = programs.iter().map(String::as_str).collect();
    print!("{}", Licences::of_this_tree()?.page(&programs)?);
    Ok(())
}
