//! A terminal's screen as JSON for the page.

use std::num::NonZeroU16;

use serde::Serialize;
use vt100::{Cell, Color, Parser, Screen};

/// An empty screen.
pub(crate) fn new(rows: u16, columns: u16) -> Parser {
    let size = |count| NonZeroU16::new(count).unwrap_or(NonZeroU16::MIN);
    Parser::new(size(rows), size(columns), 0)
}

/// The JSON of a screen.
#[derive(Serialize)]
struct ScreenJson {
    shell: u64,
    /// Whether arrow keys use application mode (DECCKM).
    application: bool,
    rows: Vec<Vec<Span>>,
}

/// Text with one style.
#[derive(Serialize)]
struct Span {
    text: String,
    look: CellStyle,
}

#[derive(Debug, Default, PartialEq, Eq, Serialize)]
struct CellStyle {
    /// One of the 16 named colors.
    #[serde(skip_serializing_if = "Option::is_none")]
    color: Option<u8>,
    bold: bool,
    /// Reversed colors, also for the cursor.
    inverse: bool,
}

/// The screen of a shell as a line of JSON.
pub(crate) fn to_json_line(shell: u64, screen: &Screen) -> String {
    let (rows, columns) = screen.size();
    let cursor = (!screen.hide_cursor()).then(|| screen.cursor_position());
    let rows = (0..rows.get())
        .map(|row| {
            let cells = (0..columns.get()).filter_map(|column| {
                let cell = screen.cell(row, column)?;
                let look = cell_style(cell, cursor == Some((row, column)));
                (!cell.is_wide_continuation()).then_some((cell, look))
            });
            merge_spans(cells)
        })
        .collect();
    let shown = ScreenJson { shell, application: screen.application_cursor(), rows };
    // Every value is valid JSON.
    serde_json::to_string(&shown).unwrap_or_default() + "\n"
}

fn cell_style(cell: &Cell, is_cursor: bool) -> CellStyle {
    let color = match cell.fgcolor() {
        Color::Idx(index @ 0..=15) => Some(index),
        _ => None,
    };
    CellStyle { color, bold: cell.bold(), inverse: cell.inverse() != is_cursor }
}

fn merge_spans<'a>(cells: impl Iterator<Item = (&'a Cell, CellStyle)>) -> Vec<Span> {
    let mut spans: Vec<Span> = Vec::new();
    for (cell, look) in cells {
        let text = if cell.has_contents() { cell.contents() } else { " " };
        match spans.last_mut().filter(|last| last.look == look) {
            Some(last) => last.text.push_str(text),
            None => spans.push(Span { text: text.to_owned(), look }),
        }
    }
    spans
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_screen_has_its_text_colors_and_cursor() {
        let mut parser = new(2, 6);
        parser.process(b"\x1b[31mno\x1b[0m\r\nyes\x1b[?1h");
        let shown: Value = serde_json::from_str(&to_json_line(3, parser.screen())).unwrap();
        let plain = json!({"bold": false, "inverse": false});
        let rows = json!([
            [{"text": "no", "look": {"color": 1, "bold": false, "inverse": false}}, {"text": "    ", "look": plain}],
            [{"text": "yes", "look": plain}, {"text": " ", "look": {"bold": false, "inverse": true}}, {"text": "  ", "look": plain}],
        ]);
        assert_eq!(shown, json!({"shell": 3, "application": true, "rows": rows}));
    }
}
