//! Tables for people.

use console::{Alignment, measure_text_width, pad_str};
use heliograph::files::file_name::printable;

/// Columns as wide as their widest cell. A column whose cells all begin with a digit is aligned to the right.
#[derive(Debug)]
pub struct Table {
    header: Vec<String>,
    rows: Vec<Vec<String>>,
}

impl Table {
    /// A table with these column heads.
    pub fn new(header: &[&str]) -> Table {
        Table { header: header.iter().map(|cell| (*cell).to_owned()).collect(), rows: Vec::new() }
    }

    /// Adds a row, as many cells as heads.
    pub fn row(&mut self, cells: Vec<String>) {
        assert_eq!(cells.len(), self.header.len(), "a cell for each column: {cells:?}");
        self.rows.push(cells.iter().map(|cell| printable(cell).into_owned()).collect());
    }

    /// Whether it has no row.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The lines, without a trailing line break.
    pub fn render(&self) -> String {
        let width = |column: usize| {
            let cells = self.rows.iter().map(|row| measure_text_width(&row[column]));
            cells.chain([measure_text_width(&self.header[column])]).max().unwrap_or(0)
        };
        let widths: Vec<usize> = (0..self.header.len()).map(width).collect();
        let is_number = |column: usize| {
            let mut cells = self.rows.iter().map(|row| row[column].as_str()).filter(|cell| *cell != "-").peekable();
            cells.peek().is_some() && cells.all(|cell| cell.starts_with(|c: char| c.is_ascii_digit()))
        };
        let right: Vec<bool> = (0..self.header.len()).map(is_number).collect();
        let line = |cells: &Vec<String>| {
            let padded: Vec<_> = cells
                .iter()
                .enumerate()
                .map(|(column, cell)| {
                    if right[column] {
                        pad_str(cell, widths[column], Alignment::Right, None)
                    } else {
                        pad_str(cell, widths[column], Alignment::Left, None)
                    }
                })
                .collect();
            padded.join("  ").trim_end().to_owned()
        };
        std::iter::once(&self.header).chain(&self.rows).map(line).collect::<Vec<_>>().join("\n")
    }
}

#[cfg(test)]
mod tests {
    use admin::text::numbers::grouped;

    use super::Table;

    #[test]
    fn numbers_stand_right_and_words_left() {
        let mut table = Table::new(&["image", "bytes"]);
        table.row(vec!["a.png".into(), grouped(1_234_567)]);
        table.row(vec!["longer.png".into(), grouped(12)]);
        assert_eq!(table.render(), "image           bytes\na.png       1,234,567\nlonger.png         12");
    }

    #[test]
    fn columns_align_by_the_width_on_a_terminal() {
        let mut table = Table::new(&["name", "count", "end"]);
        for (name, count) in [("写真機", "1枚"), ("📷", "22"), ("e\u{301}", "3")] {
            table.row(vec![name.into(), count.into(), "x".into()]);
        }
        let lines = ["name    count  end", "写真機    1枚  x", "📷         22  x", "e\u{301}           3  x"];
        assert_eq!(table.render(), lines.join("\n"));
    }
}
