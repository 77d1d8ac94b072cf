//! Decides which columns of a table fit a width, and how wide each of them is.

/// The characters that each column adds to its text: one border and two spaces.
const COLUMN_MARGIN: usize = 3;
/// Words are not split into parts that are shorter than this.
const TEXT_WIDTH_MIN: usize = 4;

/// The space that one column needs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Demand {
    /// The width of the longest line.
    pub(super) line: usize,
    /// The width of the longest word.
    pub(super) word: usize,
    /// The column's position in the order of omission, or `None` if it is always shown.
    pub(super) omitted_at: Option<u8>,
}

/// Returns the text width of each column, or `None` for an omitted column. An optional column is
/// shown only if no cell has to wrap. The required columns wrap if they do not fit.
pub(super) fn widths(demands: &[Demand], available: usize) -> Vec<Option<usize>> {
    let required = |demand: &Demand| demand.omitted_at.is_none().then_some(demand.line);
    let mut widths: Vec<Option<usize>> = demands.iter().map(required).collect();
    let mut optional: Vec<usize> = (0..demands.len()).filter(|at| widths[*at].is_none()).collect();
    optional.sort_by_key(|at| demands[*at].omitted_at);
    for at in optional.into_iter().rev() {
        if total(&widths) + COLUMN_MARGIN + demands[at].line <= available {
            widths[at] = Some(demands[at].line);
        }
    }
    shrink(&mut widths, available, |at| demands[at].word);
    shrink(&mut widths, available, |_| TEXT_WIDTH_MIN);
    widths
}

/// Returns the width of the table, including its borders.
fn total(widths: &[Option<usize>]) -> usize {
    1 + widths.iter().flatten().map(|width| width + COLUMN_MARGIN).sum::<usize>()
}

/// Narrows the widest columns until the table fits or each column has reached its minimum.
fn shrink(widths: &mut [Option<usize>], available: usize, minimum: impl Fn(usize) -> usize) {
    for _ in available..total(widths) {
        let shown = widths.iter_mut().enumerate().filter_map(|(at, it)| Some((at, it.as_mut()?)));
        let reducible = shown.filter(|(at, width)| **width > minimum(*at));
        let Some((_, widest)) = reducible.max_by_key(|(_, width)| **width) else { return };
        *widest -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn demand(line: usize, word: usize, omitted_at: Option<u8>) -> Demand {
        Demand { line, word, omitted_at }
    }

    #[test]
    fn optional_columns_are_omitted_in_declared_order() {
        let demands = [demand(6, 6, None), demand(7, 7, Some(2)), demand(7, 7, Some(1))];
        assert_eq!(widths(&demands, 30), [Some(6), Some(7), Some(7)]);
        assert_eq!(widths(&demands, 29), [Some(6), Some(7), None]);
        assert_eq!(widths(&demands, 19), [Some(6), None, None]);
    }

    #[test]
    fn words_are_split_only_if_wrapping_is_not_enough() {
        let demands = [demand(16, 16, None), demand(100, 8, None)];
        assert_eq!(widths(&demands, 33), [Some(16), Some(10)]);
        assert_eq!(widths(&demands, 27), [Some(12), Some(8)]);
        assert_eq!(widths(&demands, 0), [Some(4), Some(4)]);
    }
}
