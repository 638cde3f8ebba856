//! Reads a queue without locking it.

use leasehold_core::LockName;

use crate::conn::Client;
use crate::conn::database::Database;
use crate::conn::pool::Haste;
use crate::error::Result;
use crate::schema::rows::{self, Loaded};
use crate::schema::shedlock::Beside;

/// Reads a queue without locking or changing it. Also returns whether it has a ShedLock holder, whose
/// release sends no notification.
pub(crate) async fn read_queue<D: Database>(client: &Client<D>, name: &LockName) -> Result<(Loaded, bool)> {
    let mut patience = client.patience().await?;
    loop {
        let mut lent = client.pool.lend(Haste::Usual).await?;
        let mut batch = vec![rows::look(&client.texts, name)];
        batch.extend(client.shedlock.iter().map(|table| table.look(name)));
        match lent.run(&batch).await {
            Ok(answers) => {
                lent.give_back();
                let mut answers = answers.into_iter();
                let mut loaded = rows::load(answers.next().unwrap_or_default())?;
                loaded.beside = Beside::read(answers.next(), name)?;
                let mut line = loaded.present(loaded.at.boot);
                let silent = loaded.join(&mut line, loaded.at.boot);
                loaded.line = line;
                return Ok((loaded, silent));
            }
            Err(fail) => patience.after(client.explain(fail)).await?,
        }
    }
}
