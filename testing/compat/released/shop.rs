//! A user's SQLite database for the option `db`. It compiles against the release and the current code.

use std::path::Path;

use leasehold::db::{Database, Dialect, Failure, Reply, Statement, done_table};

pub(crate) struct Shop(rusqlite::Connection);

impl Shop {
    /// Opens the file, and creates Leasehold's table in it.
    pub(crate) fn open(file: impl AsRef<Path>) -> rusqlite::Result<Self> {
        let connection = rusqlite::Connection::open(file)?;
        connection.execute_batch(done_table(Dialect::Sqlite))?;
        Ok(Self(connection))
    }

    fn run(&self, statement: &Statement) -> rusqlite::Result<Reply> {
        let mut prepared = self.0.prepare(&statement.sql)?;
        let params = rusqlite::params_from_iter(&statement.params);
        let columns = prepared.column_count();
        if columns == 0 {
            return prepared.execute(params).map(|count| Reply::Changed(count as u64));
        }
        let rows = prepared.query_map(params, |row| (0..columns).map(|at| row.get(at)).collect())?;
        rows.collect::<Result<_, _>>().map(Reply::Rows)
    }
}

impl Database for Shop {
    type Error = rusqlite::Error;

    fn dialect(&self) -> Dialect {
        Dialect::Sqlite
    }

    async fn execute(&mut self, statement: &Statement) -> rusqlite::Result<Reply> {
        self.run(statement)
    }

    fn describe(error: &rusqlite::Error) -> Failure {
        Failure::new(None, 0, error.to_string())
    }

    fn release(&mut self, is_clean: bool) {
        assert!(is_clean);
    }
}
