//! The inverse of a simplex basis, as a product of elementary matrices (an eta file).
//!
//! A sparse LU factorisation writes the first matrices, and each pivot appends one more. Each
//! column of the basis takes the position of the row on which it was pivoted.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

use super::Entry;

/// Numbers up to this magnitude are treated as zero, because they are only rounding errors.
pub(super) const NEGLIGIBLE: f64 = 1e-13;
/// A column with no entry of at least this magnitude counts as linearly dependent on the others.
const MIN_PIVOT: f64 = 1e-10;
/// A pivot is at least this share of the largest entry in its column.
const PIVOT_THRESHOLD: f64 = 0.1;

/// A matrix that differs from the identity in the column `row`.
#[derive(Debug, Clone)]
struct Eta {
    row: u32,
    inverse_pivot: f64,
    /// The column's other entries, in [`Factor::entries`].
    entries: Range<usize>,
}

#[derive(Debug, Default)]
pub(super) struct Factor {
    etas: Vec<Eta>,
    entries: Vec<Entry>,
}

impl Factor {
    /// Factorises a basis. A row is *open* if its slack is not in the basis, so the basis consists
    /// of `columns` and the unit column of every other row. Returns each column's position, or
    /// `None` if it is dependent. An open row on which no column is pivoted gets its unit column
    /// too.
    pub fn rebuild<'c>(
        &mut self,
        columns: impl Iterator<Item = &'c [Entry]>,
        is_open: &[bool],
    ) -> Vec<Option<u32>> {
        self.truncate(0);
        let mut matrix = Elimination::new(columns, is_open);
        let mut positions = vec![None; matrix.active.len()];
        let mut pivots = Vec::new();
        while let Some((column, pivot)) = matrix.choose_pivot() {
            let lower = matrix.eliminate(column, pivot);
            if !lower.is_empty() {
                self.push(Entry { index: pivot.index, value: 1.0 }, lower);
            }
            positions[column] = Some(pivot.index);
            pivots.push((column, pivot));
        }

        for &(column, pivot) in pivots.iter().rev() {
            self.push(pivot, matrix.upper[column].iter().copied());
        }
        positions
    }

    /// Puts a new column at `position`. `solved` is the result of [`Factor::solve`] for it.
    pub fn replace(&mut self, position: u32, solved: &[f64]) {
        let others = (0u32..)
            .zip(solved)
            .filter(|&(index, value)| value.abs() > NEGLIGIBLE && index != position)
            .map(|(index, &value)| Entry { index, value });
        self.push(Entry { index: position, value: solved[position as usize] }, others);
    }

    fn push(&mut self, pivot: Entry, others: impl IntoIterator<Item = Entry>) {
        let start = self.entries.len();
        self.entries.extend(others);
        let entries = start..self.entries.len();
        self.etas.push(Eta { row: pivot.index, inverse_pivot: 1.0 / pivot.value, entries });
    }

    /// The number of elementary matrices.
    pub fn len(&self) -> usize {
        self.etas.len()
    }

    /// The total number of entries in the elementary matrices, including their pivots.
    pub fn size(&self) -> usize {
        self.etas.len() + self.entries.len()
    }

    /// Returns to the basis at which [`Factor::len`] was `len`.
    pub fn truncate(&mut self, len: usize) {
        self.etas.truncate(len);
        self.entries.truncate(self.etas.last().map_or(0, |eta| eta.entries.end));
    }

    /// Multiplies `vector` by the inverse of the basis.
    pub fn solve(&self, vector: &mut [f64]) {
        for eta in &self.etas {
            let value = &mut vector[eta.row as usize];
            if value.abs() <= NEGLIGIBLE {
                *value = 0.0;
                continue;
            }
            *value *= eta.inverse_pivot;
            let value = *value;
            for entry in &self.entries[eta.entries.clone()] {
                vector[entry.index as usize] -= entry.value * value;
            }
        }
    }

    /// Multiplies `vector` by the transposed inverse of the basis.
    pub fn solve_transposed(&self, vector: &mut [f64]) {
        for eta in self.etas.iter().rev() {
            let row = eta.row as usize;
            let others = super::dot(&self.entries[eta.entries.clone()], vector);
            vector[row] = (vector[row] - others) * eta.inverse_pivot;
        }
    }
}

/// Gaussian elimination that prefers short rows and columns, which keep the factors sparse.
struct Elimination {
    /// Each column's entries in the rows without a pivot. Empty once the column has its pivot.
    active: Vec<Vec<Entry>>,
    /// Each column's entries in the rows with a pivot.
    upper: Vec<Vec<Entry>>,
    /// The columns that have had an active entry in each row, and the number that still do.
    columns_in_row: Vec<Vec<u32>>,
    row_lengths: Vec<u32>,
    singleton_rows: Vec<u32>,
    /// A min-heap of `(length, column index)`. An item whose length is outdated is skipped.
    shortest_columns: BinaryHeap<Reverse<(usize, usize)>>,
    /// The multiple of the pivot row that is subtracted from each row.
    multiples: Vec<f64>,
}

impl Elimination {
    fn new<'c>(columns: impl Iterator<Item = &'c [Entry]>, is_open: &[bool]) -> Elimination {
        let in_open_row = |entry: &Entry| is_open[entry.index as usize];
        let (active, upper): (Vec<Vec<Entry>>, Vec<Vec<Entry>>) =
            columns.map(|column| column.iter().copied().partition(in_open_row)).unzip();

        let mut columns_in_row = vec![Vec::new(); is_open.len()];
        for (number, column) in (0u32..).zip(&active) {
            column.iter().for_each(|entry| columns_in_row[entry.index as usize].push(number));
        }
        let row_lengths: Vec<u32> = columns_in_row.iter().map(|row| row.len() as u32).collect();
        let singleton_rows =
            (0..is_open.len() as u32).filter(|&row| row_lengths[row as usize] == 1).collect();
        let shortest_columns =
            active.iter().enumerate().map(|(number, column)| Reverse((column.len(), number)));
        Elimination {
            shortest_columns: shortest_columns.collect(),
            active,
            upper,
            columns_in_row,
            row_lengths,
            singleton_rows,
            multiples: vec![0.0; is_open.len()],
        }
    }

    /// The next column and its pivot. `None` if only dependent columns remain.
    fn choose_pivot(&mut self) -> Option<(usize, Entry)> {
        // A row with only one entry comes first, because a pivot in it creates no new entries.
        while let Some(row) = self.singleton_rows.pop() {
            for &column in &self.columns_in_row[row as usize] {
                let entry = self.active[column as usize].iter().find(|entry| entry.index == row);
                if let Some(&pivot) = entry.filter(|entry| entry.value.abs() >= MIN_PIVOT) {
                    return Some((column as usize, pivot));
                }
            }
        }

        // Otherwise, take the shortest column, and its numerically stable entry in the shortest
        // row.
        while let Some(Reverse((length, column))) = self.shortest_columns.pop() {
            let entries = &self.active[column];
            if entries.len() != length {
                continue;
            }
            let largest = entries.iter().fold(0.0, |max, entry| entry.value.abs().max(max));
            let threshold = (largest * PIVOT_THRESHOLD).max(MIN_PIVOT);
            let stable = entries.iter().filter(|entry| entry.value.abs() >= threshold);
            if let Some(&pivot) = stable.min_by_key(|entry| self.row_lengths[entry.index as usize])
            {
                return Some((column, pivot));
            }
        }
        None
    }

    /// Removes the pivot's row and column from the active matrix. Returns the column of L.
    fn eliminate(&mut self, column: usize, pivot: Entry) -> Vec<Entry> {
        let mut lower = std::mem::take(&mut self.active[column]);
        lower.retain(|entry| entry.index != pivot.index);
        for entry in &mut lower {
            entry.value /= pivot.value;
        }

        for other in std::mem::take(&mut self.columns_in_row[pivot.index as usize]) {
            let entries = &mut self.active[other as usize];
            if let Some(at) = entries.iter().position(|entry| entry.index == pivot.index) {
                let in_pivot_row = entries.swap_remove(at);
                self.upper[other as usize].push(in_pivot_row);
                if !lower.is_empty() {
                    self.subtract(other, &lower, in_pivot_row.value);
                }
                let length = self.active[other as usize].len();
                self.shortest_columns.push(Reverse((length, other as usize)));
            }
        }

        for entry in &lower {
            self.row_lengths[entry.index as usize] -= 1;
            if self.row_lengths[entry.index as usize] == 1 {
                self.singleton_rows.push(entry.index);
            }
        }
        lower
    }

    /// Subtracts `factor` times `lower` from a column.
    fn subtract(&mut self, column: u32, lower: &[Entry], factor: f64) {
        lower.iter().for_each(|entry| self.multiples[entry.index as usize] = entry.value * factor);
        let entries = &mut self.active[column as usize];
        for entry in entries.iter_mut() {
            entry.value -= std::mem::take(&mut self.multiples[entry.index as usize]);
        }

        // The multiples that are left belong to rows in which the column had no entry (fill-in).
        for &Entry { index, .. } in lower {
            let fill = std::mem::take(&mut self.multiples[index as usize]);
            if fill.abs() > NEGLIGIBLE {
                entries.push(Entry { index, value: -fill });
                self.columns_in_row[index as usize].push(column);
                self.row_lengths[index as usize] += 1;
            }
        }
    }
}
