//! A user's database for the option `db`. A server is reached through one session of its command-line client.

use std::convert::Infallible;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};

use leasehold::db::{Database, Dialect, Failure, Reply, Statement, StatementKind};
use leasehold_testbed::servers::{mysql, require};
use regex::{Captures, Regex};

use crate::fixture::Fixture;

/// Starts the line that follows a statement's rows, and has the number of rows that it changed.
const END: &str = "changed ";

type Rows = Vec<Vec<Option<String>>>;

/// Any failure of a statement is a panic.
pub(crate) enum UserDatabase {
    Sqlite(rusqlite::Connection),
    Postgres(Session),
    MariaDb(Session),
}

pub(crate) struct Session {
    client: Child,
    output: BufReader<ChildStdout>,
}

impl UserDatabase {
    pub(crate) fn in_memory() -> Self {
        Self::Sqlite(rusqlite::Connection::open_in_memory().unwrap())
    }

    pub(crate) fn on_postgres(fixture: &Fixture) -> Self {
        let mut psql = Command::new(require("psql").unwrap());
        psql.args(["--no-psqlrc", "--no-password", "--quiet", "--no-align", "--tuples-only"]);
        psql.args(["--field-separator=\t", "--pset=null=NULL", "--set=ON_ERROR_STOP=1"]);
        Self::Postgres(Session::start(psql.arg(fixture.direct_url())))
    }

    pub(crate) fn on_mariadb(fixture: &Fixture) -> Self {
        let address = fixture.server().address();
        let mut client = Command::new(require("mariadb").unwrap());
        client.args(["--no-defaults", "--batch", "--raw", "--unbuffered", "--skip-column-names"]);
        client.args(["--user=locks", &format!("--password={}", mysql::PASSWORD), "--database=locks"]);
        client.args([format!("--host={}", address.ip()), format!("--port={}", address.port())]);
        Self::MariaDb(Session::start(&mut client))
    }

    /// Runs statements that have no parameters.
    pub(crate) fn run_script(&mut self, sql: &str) {
        match self {
            Self::Sqlite(connection) => connection.execute_batch(sql).unwrap(),
            Self::Postgres(_) | Self::MariaDb(_) => drop(self.run(sql.trim_end().trim_end_matches(';'), &[])),
        }
    }

    /// Returns a statement that inserts each row of a table, with these columns.
    pub(crate) fn save(&mut self, table: &str, columns: &[&str]) -> Vec<String> {
        let dialect = self.dialect();
        let text = if dialect == Dialect::MySql { "CHAR" } else { "TEXT" };
        let casts: Vec<_> = columns.iter().map(|column| format!("CAST({column} AS {text})")).collect();
        let (rows, _) = self.run(&format!("SELECT {} FROM {table}", casts.join(", ")), &[]);
        let insert = |row: Vec<Option<String>>| {
            let values: Vec<_> = row.into_iter().map(|cell| quote(dialect, &cell.unwrap())).collect();
            format!("INSERT INTO {table} ({}) VALUES ({});", columns.join(", "), values.join(", "))
        };
        rows.into_iter().map(insert).collect()
    }

    /// Returns the rows of a statement, and the number of rows that it changed.
    fn run(&mut self, sql: &str, params: &[String]) -> (Rows, u64) {
        match self {
            Self::Sqlite(connection) => {
                let mut prepared = connection.prepare(sql).unwrap();
                let columns = prepared.column_count();
                let cells = |row: &rusqlite::Row<'_>| (0..columns).map(|at| row.get(at)).collect();
                let rows = prepared.query_map(rusqlite::params_from_iter(params), cells).unwrap();
                (rows.map(Result::unwrap).collect(), connection.changes())
            }
            Self::Postgres(session) => {
                let sql = with_params(Dialect::Postgres, sql, params);
                session.send(&format!("{sql};\n\\echo {END}:ROW_COUNT\n"))
            }
            Self::MariaDb(session) => {
                let sql = with_params(Dialect::MySql, sql, params);
                session.send(&format!("{sql};\nSELECT CONCAT('{END}', GREATEST(ROW_COUNT(), 0));\n"))
            }
        }
    }
}

impl Database for UserDatabase {
    type Error = Infallible;

    fn dialect(&self) -> Dialect {
        match self {
            Self::Sqlite(_) => Dialect::Sqlite,
            Self::Postgres(_) => Dialect::Postgres,
            Self::MariaDb(_) => Dialect::MySql,
        }
    }

    async fn execute(&mut self, statement: &Statement) -> Result<Reply, Infallible> {
        let (rows, changed) = self.run(&statement.sql, &statement.params);
        Ok(if statement.kind == StatementKind::Query { Reply::Rows(rows) } else { Reply::Changed(changed) })
    }

    fn describe(error: &Infallible) -> Failure {
        match *error {}
    }

    fn release(&mut self, is_clean: bool) {
        assert!(is_clean || std::thread::panicking(), "the connection may have an open transaction");
    }
}

impl Session {
    fn start(command: &mut Command) -> Self {
        let mut client = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let output = BufReader::new(client.stdout.take().unwrap());
        Self { client, output }
    }

    fn send(&mut self, text: &str) -> (Rows, u64) {
        self.client.stdin.as_mut().unwrap().write_all(text.as_bytes()).unwrap();
        let mut rows = Rows::new();
        for line in (&mut self.output).lines().map(Result::unwrap) {
            if let Some(changed) = line.strip_prefix(END) {
                return (rows, changed.parse().unwrap());
            }
            rows.push(line.split('\t').map(|cell| (cell != "NULL").then(|| cell.to_owned())).collect());
        }
        panic!("the client has ended at: {text}");
    }
}

impl Drop for Session {
    /// Waiting closes the client's input, which ends it.
    fn drop(&mut self) {
        drop(self.client.wait());
    }
}

/// A command-line client cannot bind parameters, so they become literals.
fn with_params(dialect: Dialect, sql: &str, params: &[String]) -> String {
    let mut in_order = params.iter();
    let literal = |found: &Captures<'_>| match found.get(1) {
        Some(number) => quote(dialect, &params[number.as_str().parse::<usize>().unwrap() - 1]),
        None => quote(dialect, in_order.next().unwrap()),
    };
    Regex::new(r"\?|\$([0-9]+)").unwrap().replace_all(sql, literal).into_owned()
}

fn quote(dialect: Dialect, text: &str) -> String {
    let text = if dialect == Dialect::MySql { text.replace('\\', r"\\") } else { text.to_owned() };
    format!("'{}'", text.replace('\'', "''"))
}
