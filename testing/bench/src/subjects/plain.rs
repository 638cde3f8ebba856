//! The standard Redis lock recipe: `SET NX PX`, and a script that compares and deletes.

use leasehold_harness::BoxError;
use redis::Script;

use crate::recording::{Commands, Template};

const COMPARE_AND_DELETE: &str =
    "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0";

/// Loads the script into the server and returns the command templates.
pub(super) fn commands(url: &str) -> Result<Commands, BoxError> {
    let mut connection = redis::Client::open(url)?.get_connection()?;
    let hash = Script::new(COMPARE_AND_DELETE).prepare_invoke().load(&mut connection)?;
    Ok(Commands {
        acquire: vec![Template::from_line("SET $name $id NX PX 30000")],
        release: vec![Template::from_line(&format!("EVALSHA {hash} 1 $name $id"))],
    })
}
