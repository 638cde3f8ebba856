//! Names for the columns of a query's result. rusqlite's own lookup by name searches the columns on every call.

/// Declares a constant that has the index of each column in a field of that name, and the list for `SELECT` in `sql`.
macro_rules! columns {
    ($name:ident: $type:ident { $($column:ident),+ $(,)? }) => {
        struct $type {
            sql: &'static str,
            $($column: usize,)+
        }

        const $name: $type = {
            let mut count = 0;
            $(
                count += 1;
                let $column = count - 1;
            )+
            $type { sql: stringify!($($column),+), $($column),+ }
        };
    };
}

pub(crate) use columns;

#[cfg(test)]
mod tests {
    #[test]
    fn indexes_follow_the_select_list() {
        columns!(ROW: Columns { name, count, until });
        assert_eq!(ROW.sql, "name, count, until");
        assert_eq!([ROW.name, ROW.count, ROW.until], [0, 1, 2]);
    }
}
