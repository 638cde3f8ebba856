//! The ledger: markers and records, stored alongside claims.

use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::{
    Ledger, LockName, Marker, MarkerKind, MarkerOutcome, Op, Record, RecordId, RecordKind, Result,
};

use crate::database::Database;
use crate::fail::{self, Fail};
use crate::pool::{Haste, Lent};
use crate::rows::{micros, number};
use crate::statement::{Row, Statement, Value};
use crate::store::{Core, SqlStore};

impl<D: Database> Core<D> {
    /// Begins a transaction and reads a marker. Locks the row of the lock name, which serializes changes to
    /// its markers.
    async fn take_mark(
        &self,
        lent: &mut Lent<'_, D>,
        kind: MarkerKind,
        name: &LockName,
        key: &str,
    ) -> fail::Result<Option<Marker>> {
        let mut batch = self.begin();
        batch.extend(self.take_name(name));
        let values = vec![kind.word().into(), name.as_str().into(), key.into()];
        batch.push(Statement::new(&self.texts.mark, values));
        let found = lent.run(&batch).await?.pop().unwrap_or_default().into_iter().next();
        found.map(|row| mark_of(row, kind, name)).transpose()
    }

    async fn make_mark(&self, mark: &Marker) -> fail::Result<MarkerOutcome> {
        let Marker { kind, name, key, by, text, lasting, age: _ } = mark;
        let mut lent = self.pool.lend(Haste::Usual).await?;
        let stands = self.take_mark(&mut lent, *kind, name, key).await?;
        let values = vec![
            kind.word().into(),
            name.as_str().into(),
            key.into(),
            by.into(),
            text.into(),
            micros(*lasting),
        ];
        let put = stands.is_none().then(|| Statement::new(&self.texts.put_mark, values));
        self.commit(&mut lent, put.into_iter().collect()).await?;
        lent.give_back();
        Ok(stands.map_or(MarkerOutcome::Made, |mark| MarkerOutcome::Already(Box::new(mark))))
    }

    async fn remove_mark(&self, kind: MarkerKind, name: &LockName, key: &str) -> fail::Result<bool> {
        let mut lent = self.pool.lend(Haste::Usual).await?;
        let stood = self.take_mark(&mut lent, kind, name, key).await?.is_some();
        let values = vec![kind.word().into(), name.as_str().into(), key.into()];
        self.commit(&mut lent, vec![Statement::new(&self.texts.drop_mark, values)]).await?;
        lent.give_back();
        Ok(stood)
    }

    async fn write_record(&self, record: &Record) -> fail::Result<RecordId> {
        let Record { kind, name, by, text, age: _ } = record;
        let mut lent = self.pool.lend(Haste::Usual).await?;
        // The pool retries a first batch that fails on a reused connection, which must not happen to one that inserts.
        if lent.is_reused() {
            lent.run(&[Statement::new(&self.texts.now, Vec::new())]).await?;
        }
        let mut batch = self.begin();
        batch.push(Statement::new(&self.texts.one_by_one, Vec::new()));
        let name: Value = name.as_str().into();
        let values = vec![kind.word().into(), name.clone(), by.into(), text.into()];
        batch.push(Statement::new(&self.texts.put_record, values));
        batch.push(Statement::new(&self.texts.number, Vec::new()));
        batch
            .push(Statement::new(&self.texts.trim, vec![name.clone(), name, i64::from(Record::MOST).into()]));
        let numbered = batch.len() - 2;
        let mut answers = self.commit(&mut lent, batch).await?;
        lent.give_back();
        let row = answers.get_mut(numbered).and_then(Vec::pop);
        Ok(RecordId(row.ok_or_else(|| Fail::garbled("a record has no id"))?.count()?))
    }

    /// Runs a read-only query, with retries, and returns its rows.
    pub(crate) async fn read(&self, question: Statement) -> fail::Result<Vec<Row>> {
        let mut patience = self.patience().await?;
        loop {
            let mut lent = self.pool.lend(Haste::Usual).await?;
            match lent.run(std::slice::from_ref(&question)).await {
                Ok(answers) => {
                    lent.give_back();
                    return Ok(answers.into_iter().flatten().collect());
                }
                Err(fail) => patience.after(fail).await?,
            }
        }
    }
}

#[async_trait]
impl<D: Database> Ledger for SqlStore<D> {
    async fn mark(&self, mark: &Marker) -> Result<MarkerOutcome> {
        let fails = self.failed(Op::Ledger, Some(&mark.name));
        let mut patience = self.core().patience().await.map_err(&fails)?;
        loop {
            match self.core().make_mark(mark).await {
                Ok(outcome) => return Ok(outcome),
                Err(fail) => patience.after(fail).await.map_err(&fails)?,
            }
        }
    }

    async fn marks(&self, kind: MarkerKind, name: &LockName) -> Result<Vec<Marker>> {
        let fails = self.failed(Op::Ledger, Some(name));
        let values = vec![kind.word().into(), name.as_str().into()];
        let rows =
            self.core().read(Statement::new(&self.core().texts.marks, values)).await.map_err(&fails)?;
        rows.into_iter().map(|row| mark_of(row, kind, name)).collect::<fail::Result<_>>().map_err(fails)
    }

    async fn unmark(&self, kind: MarkerKind, name: &LockName, key: &str) -> Result<bool> {
        let fails = self.failed(Op::Ledger, Some(name));
        let mut patience = self.core().patience().await.map_err(&fails)?;
        loop {
            match self.core().remove_mark(kind, name, key).await {
                Ok(stood) => return Ok(stood),
                Err(fail) => patience.after(fail).await.map_err(&fails)?,
            }
        }
    }

    async fn record(&self, record: &Record) -> Result<RecordId> {
        let fails = self.failed(Op::Ledger, Some(&record.name));
        let mut patience = self.core().patience().await.map_err(&fails)?;
        loop {
            match self.core().write_record(record).await {
                Ok(id) => return Ok(id),
                Err(fail) => patience.after(fail).await.map_err(&fails)?,
            }
        }
    }

    async fn records(
        &self,
        name: Option<&LockName>,
        after: RecordId,
        most: usize,
    ) -> Result<Vec<(RecordId, Record)>> {
        let fails = self.failed(Op::Ledger, name);
        let texts = &self.core().texts;
        let (after, most) = (number(after.0), i64::try_from(most).unwrap_or(i64::MAX).into());
        let question = match name {
            Some(name) => Statement::new(&texts.records_of, vec![after, name.as_str().into(), most]),
            None => Statement::new(&texts.records, vec![after, most]),
        };
        let rows = self.core().read(question).await.map_err(&fails)?;
        let records = rows.into_iter().rev().map(record_of).collect::<fail::Result<Vec<_>>>();
        Ok(records.map_err(fails)?.into_iter().flatten().collect())
    }
}

fn mark_of(mut row: Row, kind: MarkerKind, name: &LockName) -> fail::Result<Marker> {
    let (_, _) = (row.text()?, row.text()?);
    let (key, by, text) = (row.text()?, row.text()?, row.text()?);
    let (made, until, now): (u64, u64, u64) = (row.count()?, row.count()?, row.count()?);
    let (lasting, age) = (until.saturating_sub(now), now.saturating_sub(made));
    let (lasting, age) = (Duration::from_micros(lasting), Duration::from_micros(age));
    Ok(Marker { kind, name: name.clone(), key, by, text, lasting, age })
}

/// Converts a row to a record. Returns `None` for a record kind from a later version.
fn record_of(mut row: Row) -> fail::Result<Option<(RecordId, Record)>> {
    let (id, word, name) = (row.count()?, row.text()?, row.text()?);
    let (by, text) = (row.text()?, row.text()?);
    let (made, now): (u64, u64) = (row.count()?, row.count()?);
    let Some(kind) = RecordKind::of_word(&word) else { return Ok(None) };
    let name = LockName::parse(&name).map_err(|error| Fail::garbled(&error.to_string()))?;
    let age = Duration::from_micros(now.saturating_sub(made));
    Ok(Some((RecordId(id), Record { kind, name, by, text, age })))
}
