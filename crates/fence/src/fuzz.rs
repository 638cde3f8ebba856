//! Properties of the reader of the application's SQL that hold for any input. A violation panics. The fuzzer and the test
//! below call this.

use crate::work::{Dialect, Effects, ReadsElsewhere};

/// Checks that the answers about a text agree, and that neither its case nor what stands before it changes them.
pub fn statements(input: &[u8]) {
    let sql = String::from_utf8_lossy(input);
    for dialect in [Dialect::Postgres, Dialect::MySql, Dialect::Sqlite] {
        let effects = Effects::of(&sql, dialect);
        assert!(!effects.commits() || effects.control().is_some());
        if effects.writes() || effects.control().is_some() {
            assert!(!effects.only_reads() && !effects.leaves_nothing());
        }
        assert_eq!(Effects::of(&format!("/* ' */ ; -- COMMIT\n{sql}"), dialect), effects);
        let mut reads = ReadsElsewhere::default();
        reads.note(&sql, dialect);
        assert_eq!(reads.written_by("SELECT 1 FROM account", dialect), None);
        assert_eq!(reads.written_by(&format!("/* ' */ ; {sql}"), dialect), reads.written_by(&sql, dialect));
        // The tag of a dollar quote has a case, and so has MariaDB's `/*M!`.
        if dialect == Dialect::Sqlite {
            assert_eq!(Effects::of(&sql.to_ascii_uppercase(), dialect), effects);
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn corpus_statements_are_read() {
        leasehold_conformance::corpus::check("statements", super::statements);
    }
}
