//! Draws the series of a soak as an SVG image, with one panel for each.

use super::series::Series;

const COLUMNS: usize = 3;
/// The size of a panel, and of the plot inside it.
const PANEL: (usize, usize) = (320, 170);
const PLOT: (f64, f64) = (240.0, 110.0);

/// `samples` is the number of values that each series will have after `minutes`.
pub(super) fn draw(series: &[Series], samples: u32, minutes: u32) -> String {
    let (width, height) = (COLUMNS * PANEL.0, series.len().div_ceil(COLUMNS) * PANEL.1);
    let mut svg = format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{width}' height='{height}' \
         font-family='sans-serif' font-size='12'>\n\
         <rect width='{width}' height='{height}' fill='white'/>\n"
    );
    for (index, one) in series.iter().enumerate() {
        let (x, y) = (
            index % COLUMNS * PANEL.0 + 50,
            index / COLUMNS * PANEL.1 + 32,
        );
        let panel = panel(one, samples, minutes);
        svg += &format!("<g transform='translate({x},{y})'>\n{panel}</g>\n");
    }
    svg + "</svg>\n"
}

fn panel(series: &Series, samples: u32, minutes: u32) -> String {
    let ((width, height), highest) = (PLOT, series.highest().max(1.0));
    let unit = 10_f64.powf(highest.log10().floor());
    let top = (highest / unit).ceil() * unit;
    let mut svg = format!("<text y='-12' font-weight='bold'>{}</text>\n", series.name);
    for part in [0.0, 0.5, 1.0] {
        let (x, y, below) = (width * part, height * (1.0 - part), height + 17.0);
        let (time, value) = (f64::from(minutes) * part, top * part);
        svg += &format!(
            "<path d='M0 {y}H{width}M{x} 0V{height}' stroke='#ddd'/>\
             <text x='-6' y='{y}' dy='4' text-anchor='end'>{value}</text>\
             <text x='{x}' y='{below}' text-anchor='middle'>{time} min</text>\n"
        );
    }
    svg += "<polyline fill='none' stroke='#1f6fb2' points='";
    for (value, index) in series.values.iter().zip(1..=samples) {
        let x = width * f64::from(index) / f64::from(samples);
        svg += &format!("{x:.1},{:.1} ", height * (1.0 - value / top));
    }
    svg + "'/>\n"
}
