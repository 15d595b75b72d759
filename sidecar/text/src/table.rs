//! Tables for terminals.

use crate::printable;

/// Aligns the cells in columns that are three spaces apart, as `kubectl` does.
#[must_use]
pub fn table(header: &[&str], rows: &[Vec<String>]) -> String {
    table_with_gap(header, rows, 3)
}

/// Aligns the cells in columns that are `gap` spaces apart. Control characters in the rows are escaped.
#[must_use]
pub fn table_with_gap(header: &[&str], rows: &[Vec<String>], gap: usize) -> String {
    let header: Vec<String> = header.iter().map(|title| (*title).to_owned()).collect();
    let rows: Vec<Vec<String>> =
        rows.iter().map(|row| row.iter().map(|cell| printable(cell)).collect()).collect();
    let all = || std::iter::once(&header).chain(&rows);
    let widest =
        |column| all().filter_map(|row| row.get(column)).map(|cell: &String| cell.chars().count()).max();
    let widths: Vec<usize> = (0..header.len()).map(|column| widest(column).unwrap_or(0) + gap).collect();
    let mut text = String::new();
    for row in all() {
        let cells: Vec<String> =
            row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}")).collect();
        text.push_str(cells.concat().trim_end());
        text.push('\n');
    }
    text
}
