//! Tables for a terminal.

/// Aligns the columns. The last cell of a short row is an error, which does not widen its column.
pub(crate) fn aligned(table: &[Vec<String>]) -> String {
    let widths: Vec<usize> = (0..table[0].len())
        .map(|column| {
            let rows = table.iter().filter(|row| row.len() > column + 1 || row.len() == table[0].len());
            rows.map(|row| row[column].chars().count()).max().unwrap_or(0)
        })
        .collect();
    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}"));
        format!("{}\n", cells.collect::<Vec<_>>().join("  ").trim_end())
    };
    table.iter().map(line).collect()
}
