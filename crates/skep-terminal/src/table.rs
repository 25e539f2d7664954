//! Text tables in the docker CLI's format, built cell by cell.

use std::fmt;

use crate::{columns, visible};

/// A table with a header line. `Display` prints each line with a newline.
#[derive(Debug, Clone)]
pub struct Table<const COLUMNS: usize> {
    /// Cells with tabs between them.
    lines: String,
}

impl<const COLUMNS: usize> Table<COLUMNS> {
    /// A table without rows.
    pub fn new(header: [&str; COLUMNS]) -> Self {
        Self { lines: header.join("\t") + "\n" }
    }

    /// Adds a row. Escapes control characters first, because this changes the width.
    pub fn row(&mut self, cells: [String; COLUMNS]) {
        self.lines += &(cells.map(|cell| visible::line(&cell).into_owned()).join("\t") + "\n");
    }
}

impl<const COLUMNS: usize> fmt::Display for Table<COLUMNS> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&columns::align(&self.lines, columns::DOCKER))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use unicode_width::UnicodeWidthStr as _;

    use super::*;

    #[test]
    fn a_name_cannot_leave_its_cell() {
        let mut table = Table::new(["A", "B"]);
        table.row(["x\u{1b}[2J\ty\nz".into(), "b".into()]);
        assert_eq!(table.to_string(), "A                  B\nx\\u{1b}[2J\\ty\\nz   b\n");
    }

    proptest! {
        #[test]
        fn each_column_starts_at_one_place(cells in prop::collection::vec(("[a-zü日]{0,12}", "[a-z]{0,4}"), 0..8)) {
            let mut table = Table::new(["HEAD", "LAST"]);
            for (one, other) in &cells {
                table.row([one.clone(), other.clone()]);
            }
            let text = table.to_string();
            let starts: Vec<usize> = text
                .lines()
                .zip(std::iter::once("LAST").chain(cells.iter().map(|(_, last)| last.as_str())))
                .map(|(line, last)| line.strip_suffix(last).unwrap().width())
                .collect();
            prop_assert!(starts.iter().all(|&start| start == starts[0] && start >= 10), "{}", text);
        }
    }
}
