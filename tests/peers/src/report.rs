//! Collects the results and prints them as a table.

pub const MIB: usize = 1 << 20;

#[derive(Default)]
pub struct Report(Vec<String>);

/// The unit of a figure.
#[derive(Clone, Copy)]
pub enum Unit {
    Seconds,
    PerSecond,
    BytesPerSecond,
}

impl Report {
    /// Adds a result with its baseline, and prints it immediately to show progress.
    pub fn row(&mut self, what: &str, figure: &str, baseline: &str, ratio: &str) {
        eprintln!("{what}: {figure} ({baseline})");
        let row = format!("| {what} | {figure} | {baseline} | {ratio} |\n");
        self.0.push(row);
    }

    /// Adds a row that compares Nexus with a peer. A ratio above 1 means that Nexus is faster.
    pub fn versus(&mut self, what: &str, unit: Unit, ours: f64, peer: &str, theirs: f64) {
        let ratio = match unit {
            Unit::Seconds => theirs / ours,
            Unit::PerSecond | Unit::BytesPerSecond => ours / theirs,
        };
        let baseline = format!("{peer} {}", unit.show(theirs));
        let ratio = format!("{ratio:.2}x as fast");
        self.row(what, &unit.show(ours), &baseline, &ratio);
    }

    pub fn table(&self) -> String {
        let head = "| what | figure | baseline, same run | ratio |\n| --- | --- | --- | --- |\n";
        head.to_owned() + &self.0.concat()
    }
}

impl Unit {
    pub fn show(self, value: f64) -> String {
        match (self, value) {
            (Self::Seconds, ..0.001) => format!("{:.0} us", value * 1e6),
            (Self::Seconds, ..0.1) => format!("{:.2} ms", value * 1e3),
            (Self::Seconds, ..1.0) => format!("{:.0} ms", value * 1e3),
            (Self::Seconds, _) => format!("{value:.2} s"),
            (Self::PerSecond, _) => format!("{value:.0}/s"),
            (Self::BytesPerSecond, _) => format!("{:.0} MiB/s", value / MIB as f64),
        }
    }
}

/// Formats a number of bytes.
pub fn size(bytes: usize) -> String {
    let (unit, name) = match bytes {
        ..MIB => (1 << 10, "KiB"),
        MIB..0x4000_0000 => (MIB, "MiB"),
        _ => (1 << 30, "GiB"),
    };
    let number = format!("{:.1}", bytes as f64 / unit as f64);
    format!("{} {name}", number.trim_end_matches(".0"))
}
