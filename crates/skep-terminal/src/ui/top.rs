//! A full-screen view of the tables of [`Usage`].

use std::sync::Arc;

use ratatui::{
    Frame, Terminal,
    backend::Backend,
    crossterm::event::{Event, KeyCode, KeyEventKind, KeyModifiers},
    layout::{Constraint, Layout},
    style::Stylize as _,
    text::Line,
    widgets::Paragraph,
};
use skep_view::usage::Usage;
use tokio::sync::watch;

use super::key_reader::KeyReader;
use crate::{
    screens::usage::{Rows, render_tables},
    visible,
};

const KEYS: &str = "q quit  t tasks or services  ↑↓ scroll";

/// The number of lines that the page keys scroll.
const PAGE: usize = 20;

/// The state of the view.
#[derive(Debug)]
pub struct Top {
    /// The name of the cluster or engine.
    pub title: String,
    pub tables: Vec<Rows>,
    /// The sentence that says how to get the requests logged.
    pub log_hint: String,
}

impl Top {
    /// Draws each sample on `terminal` until the user quits. The process's terminal must be in raw mode.
    ///
    /// # Errors
    /// Those of the terminal's backend.
    pub async fn run<B: Backend>(
        mut self,
        terminal: &mut Terminal<B>,
        mut samples: watch::Receiver<Arc<Usage>>,
    ) -> Result<(), B::Error> {
        let mut keys = KeyReader::start();
        let mut scrolled = 0;
        loop {
            let usage = samples.borrow_and_update().clone();
            terminal.draw(|frame| self.draw(frame, &usage, &mut scrolled))?;
            let key = tokio::select! {
                Ok(()) = samples.changed() => continue,
                event = keys.events.recv() => match event {
                    Some(Event::Key(key)) if key.kind != KeyEventKind::Release => key,
                    Some(_) => continue,
                    None => return Ok(()),
                },
            };
            match key.code {
                KeyCode::Char('q') | KeyCode::Esc => return Ok(()),
                KeyCode::Char('c') if key.modifiers == KeyModifiers::CONTROL => return Ok(()),
                KeyCode::Char('t') => self.swap_tasks(),
                KeyCode::Up => scrolled = scrolled.saturating_sub(1),
                KeyCode::Down => scrolled += 1,
                KeyCode::PageUp => scrolled = scrolled.saturating_sub(PAGE),
                KeyCode::PageDown => scrolled += PAGE,
                _ => {}
            }
        }
    }

    fn swap_tasks(&mut self) {
        let next = if self.tables.contains(&Rows::Tasks) { Rows::Services } else { Rows::Tasks };
        self.tables.retain(|rows| matches!(rows, Rows::Routes | Rows::Nodes));
        self.tables.push(next);
    }

    fn draw(&self, frame: &mut Frame<'_>, usage: &Usage, scrolled: &mut usize) {
        let rows = [Constraint::Length(1), Constraint::Fill(1), Constraint::Length(1)];
        let [head, body, foot] = Layout::vertical(rows).areas(frame.area());
        let gaps = usage
            .gaps
            .iter()
            .map(|gap| Line::from(format!("warning: {}", visible::line(gap))).bold());
        let mut lines = Vec::from_iter(gaps);
        lines.extend(usage.lacks_request_log.then(|| Line::from(self.log_hint.as_str()).dim()));
        let tables = format!("\n{}", render_tables(usage, &self.tables));
        // Each header follows an empty line.
        for (before, text) in tables.lines().zip(tables.lines().skip(1)) {
            lines.extend(before.is_empty().then(Line::default));
            lines
                .extend((!text.is_empty()).then(|| {
                    if before.is_empty() { text.bold().into() } else { Line::from(text) }
                }));
        }
        *scrolled = lines.len().saturating_sub(body.height.into()).min(*scrolled);
        frame.render_widget(Line::from(visible::line(&self.title)).bold(), head);
        frame.render_widget(Paragraph::new(lines.split_off(*scrolled)), body);
        frame.render_widget(Paragraph::new(KEYS).reversed(), foot);
    }
}

#[cfg(test)]
mod tests {
    use ratatui::backend::TestBackend;

    use super::*;

    #[test]
    fn scrolling_ends_with_the_last_task() {
        let mut top =
            Top { title: "prod".into(), tables: Rows::OVERVIEW.into(), log_hint: String::new() };
        top.swap_tasks();
        let mut terminal = Terminal::new(TestBackend::new(80, 11)).unwrap();
        let mut scrolled = 99;
        terminal.draw(|frame| top.draw(frame, &skep_view::sample::usage(), &mut scrolled)).unwrap();
        assert_eq!(scrolled, 4);
        insta::assert_snapshot!(terminal.backend());
    }
}
