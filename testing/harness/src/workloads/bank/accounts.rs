//! The bank's balances, and the transfer log that they are checked against.

use std::fmt;

use leasehold::Token;

use super::NAME;
use super::db::{self, Db};
use crate::BoxError;

/// How many accounts there are, numbered from 0.
pub const ACCOUNTS: i64 = 6;
/// The opening balance of each account.
const START: i64 = 1000;

/// One worker's connection to the accounts.
pub struct Accounts {
    db: Box<dyn Db>,
    fenced: bool,
}

impl fmt::Debug for Accounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { db: _, fenced } = self;
        f.debug_struct("Vault").field("fenced", fenced).finish_non_exhaustive()
    }
}

/// Two accounts, and what they had when they were read.
#[derive(Debug, Clone, Copy)]
pub struct Pair {
    /// The source account and its balance.
    pub source: (i64, i64),
    /// The destination account and its balance.
    pub target: (i64, i64),
}

/// An audit of the database.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Audit {
    /// The total balance.
    pub sum: i64,
    /// The opening total.
    pub expected: i64,
    /// Accounts whose balance differs from the transfer log, because an update was lost.
    pub wrong_accounts: usize,
    /// The number of transfers.
    pub transfers: usize,
    /// Transfers written after one with a higher token.
    pub late: usize,
    /// Transactions that the fence rejected.
    pub refused: usize,
}

impl Audit {
    /// Whether all the money is there, and in the right place.
    #[must_use]
    pub fn is_balanced(&self) -> bool {
        self.sum == self.expected && self.wrong_accounts == 0
    }
}

impl fmt::Display for Audit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { sum, expected, wrong_accounts, transfers, late, refused } = self;
        write!(
            f,
            "{transfers} transfers, {late} of them stale; {refused} stale writes rejected; the accounts have {sum} of \
             {expected}, and {wrong_accounts} of {ACCOUNTS} are wrong"
        )
    }
}

impl Accounts {
    /// Opens the database. With `fenced`, each transaction checks its token.
    ///
    /// # Errors
    ///
    /// Fails if the database is unreachable.
    pub async fn open(url: &str, fenced: bool) -> Result<Self, BoxError> {
        Ok(Self { db: db::open(url).await?, fenced })
    }

    /// Recreates the tables and sets the opening balances.
    ///
    /// # Errors
    ///
    /// Fails if a statement fails.
    pub async fn fill(&mut self) -> Result<(), BoxError> {
        self.db.make().await?;
        for account in 0..ACCOUNTS {
            self.db.query_ints("INSERT INTO account (id, balance) VALUES (?, ?)", &[account, START]).await?;
        }
        Ok(())
    }

    /// Reads two balances, or returns `None` if the token is stale.
    ///
    /// # Errors
    ///
    /// Fails if a statement fails.
    pub async fn read(&mut self, token: Token, source: i64, target: i64) -> Result<Option<Pair>, BoxError> {
        if !self.enter(token).await? {
            return Ok(None);
        }
        let source = (source, self.balance(source).await?);
        let target = (target, self.balance(target).await?);
        self.db.commit().await?;
        Ok(Some(Pair { source, target }))
    }

    /// Writes back the balances in `pair` with `amount` transferred. Returns `false` if the token is stale.
    ///
    /// # Errors
    ///
    /// Fails if a statement fails.
    pub async fn write(&mut self, token: Token, pair: Pair, amount: i64) -> Result<bool, BoxError> {
        if !self.enter(token).await? {
            return Ok(false);
        }
        let Pair { source, target } = pair;
        let mut both = [(source.0, source.1 - amount), (target.0, target.1 + amount)];
        // Update in a fixed order, since concurrent unfenced writers would otherwise deadlock.
        both.sort_unstable();
        for (account, balance) in both {
            self.db.query_ints("UPDATE account SET balance = ? WHERE id = ?", &[balance, account]).await?;
        }
        let row = [source.0, target.0, amount, token.as_i64()];
        self.db
            .query_ints("INSERT INTO move (giver, taker, amount, token) VALUES (?, ?, ?, ?)", &row)
            .await?;
        self.db.commit().await?;
        Ok(true)
    }

    /// Begins a transaction and, if fenced, checks the token.
    async fn enter(&mut self, token: Token) -> Result<bool, BoxError> {
        self.db.begin().await?;
        if !self.fenced || self.db.check_token(NAME, token).await? {
            return Ok(true);
        }
        self.db.roll_back().await?;
        self.db.query_ints("INSERT INTO refused (token) VALUES (?)", &[token.as_i64()]).await?;
        Ok(false)
    }

    async fn balance(&mut self, account: i64) -> Result<i64, BoxError> {
        let rows = self.db.query_ints("SELECT balance FROM account WHERE id = ?", &[account]).await?;
        Ok(rows.first().and_then(|row| row.first()).copied().ok_or("no such account")?)
    }

    /// Audits a consistent snapshot.
    ///
    /// # Errors
    ///
    /// Fails if a query fails.
    pub async fn audit(&mut self) -> Result<Audit, BoxError> {
        loop {
            let transfers =
                self.db.query_ints("SELECT giver, taker, amount, token FROM move ORDER BY id", &[]).await?;
            let balances = self.db.query_ints("SELECT id, balance FROM account ORDER BY id", &[]).await?;
            let refused = self.db.query_ints("SELECT token FROM refused", &[]).await?.len();
            // Every balance change logs a transfer, so an unchanged count means that the reads are
            // consistent.
            if self.db.query_ints("SELECT count(*) FROM move", &[]).await?
                == [[i64::try_from(transfers.len())?]]
            {
                return Ok(audit(&balances, &transfers, refused));
            }
        }
    }
}

fn audit(balances: &[Vec<i64>], transfers: &[Vec<i64>], refused: usize) -> Audit {
    let mut audit =
        Audit { expected: START * ACCOUNTS, transfers: transfers.len(), refused, ..Audit::default() };
    let mut highest = 0;
    let mut right = vec![START; balances.len()];
    for row in transfers {
        let [source, target, amount, token] = row[..] else { continue };
        for (account, change) in [(source, -amount), (target, amount)] {
            if let Some(balance) = usize::try_from(account).ok().and_then(|at| right.get_mut(at)) {
                *balance += change;
            }
        }
        audit.late += usize::from(token < highest);
        highest = highest.max(token);
    }
    let balances = || balances.iter().filter_map(|row| row.get(1));
    audit.sum = balances().sum();
    audit.wrong_accounts = balances().zip(&right).filter(|(is, right)| is != right).count();
    audit
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(number: u64) -> Token {
        Token::new(number).unwrap()
    }

    /// Two workers: the first reads, the second moves money, the first writes.
    async fn outcome(fenced: bool) -> Audit {
        let folder = tempfile::tempdir().unwrap();
        let url = format!("sqlite:{}", folder.path().join("bank.db").display());
        let mut first = Accounts::open(&url, fenced).await.unwrap();
        first.fill().await.unwrap();
        let mut second = Accounts::open(&url, fenced).await.unwrap();
        let old = first.read(token(41), 0, 1).await.unwrap().unwrap();
        let new = second.read(token(42), 1, 2).await.unwrap().unwrap();
        assert!(second.write(token(42), new, 100).await.unwrap());
        assert_eq!(first.write(token(41), old, 10).await.unwrap(), !fenced);
        first.audit().await.unwrap()
    }

    #[tokio::test]
    async fn stale_write_is_rejected_only_with_fencing() {
        let right = Audit { sum: 6000, expected: 6000, wrong_accounts: 0, transfers: 1, late: 0, refused: 1 };
        assert_eq!(outcome(true).await, right);
        let wrong = outcome(false).await;
        assert_eq!(wrong, Audit { sum: 6100, wrong_accounts: 1, transfers: 2, late: 1, refused: 0, ..right });
        assert!(!wrong.is_balanced());
    }
}
