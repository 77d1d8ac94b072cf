//! Prints the Markdown tables that compare Surus with Patroni and with an earlier release.
use super::Arguments;
use super::faults::Pause;

/// Prints the replication mode and the header for [`row`].
pub fn header(arguments: &Arguments) {
    let columns = match arguments.baseline {
        Some(_) => &["Surus", "Baseline", "Patroni", "Surus ÷ baseline", "Patroni ÷ Surus"][..],
        None => &["Surus", "Patroni", "Patroni ÷ Surus"],
    };
    println!("| `synchronous_mode: {}` | {} |", arguments.mode, columns.join(" | "));
    println!("{}|", "|---".repeat(columns.len() + 1));
}

/// Prints a row with the samples of each program, and the ratios of their medians.
pub fn row(title: &str, samples: impl IntoIterator<Item = Vec<f64>>) {
    print_row(title, samples.into_iter().map(cell).collect());
}

/// Like [`row`], but each cell also has the acknowledged commits that all runs together have lost.
pub fn pause_row(title: &str, pauses: Vec<Vec<Pause>>) {
    let cells = pauses.into_iter().map(|pauses| {
        let (median, text) = cell(pauses.iter().map(|it| it.length.as_secs_f64()).collect());
        let lost: usize = pauses.iter().map(|it| it.lost_commits).sum();
        (median, format!("{text}; {lost} lost"))
    });
    print_row(&format!("{title}, write pause (s)"), cells.collect());
}

fn print_row(title: &str, cells: Vec<(f64, String)>) {
    let (medians, mut cells): (Vec<f64>, Vec<String>) = cells.into_iter().unzip();
    if let [surus, baseline, _] = medians[..] {
        cells.push(ratio(surus, baseline));
    }
    cells.push(ratio(medians[medians.len() - 1], medians[0]));
    println!("| {title} | {} |", cells.join(" | "));
}

pub fn ratio(dividend: f64, divisor: f64) -> String {
    let digits = if dividend < 2.0 * divisor { 2 } else { 1 };
    if divisor > 0.0 { format!("{:.digits$}", dividend / divisor) } else { "–".into() }
}

/// Returns the median, and a table cell with the median and the range.
pub fn cell(mut samples: Vec<f64>) -> (f64, String) {
    samples.sort_by(f64::total_cmp);
    let last = samples.len() - 1;
    let median = (samples[last / 2] + samples[last.div_ceil(2)]) / 2.0;
    // Three significant digits, but at most three decimal places.
    let digits = [1.0, 10.0, 100.0].iter().filter(|limit| median < **limit).count();
    let range = format!(" ({:.digits$}–{:.digits$})", samples[0], samples[last]);
    (median, format!("{median:.digits$}{}", if last > 0 { &range } else { "" }))
}
