//! Pieces of Markdown and SVG.

/// Colours of the series in a plot.
pub(super) const COLOURS: [&str; 7] = ["#1b7f5c", "#4666b0", "#b5651d", "#93408f", "#c23b3b", "#9a9fa8", "#111111"];

/// Returns a section with a table, or nothing if there are no rows. Bars separate the `heads`.
pub(super) fn section(title: &str, heads: &str, rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let body: String = rows.into_iter().map(|cells| format!("| {} |\n", cells.join(" | "))).collect();
    if body.is_empty() {
        return body;
    }
    format!("\n## {title}\n\n| {heads} |\n|{}\n{body}", "---|".repeat(heads.split('|').count()))
}

/// Formats a whole number with commas.
pub(super) fn grouped(number: f64) -> String {
    match number.round() as u64 {
        small @ ..1000 => small.to_string(),
        large => format!("{},{:03}", grouped((large / 1000) as f64), large % 1000),
    }
}

pub(super) fn svg(width: f64, height: f64, body: &str) -> String {
    format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" height="{height}" font-family="sans-serif" font-size="12">
<rect width="100%" height="100%" fill="#fff"/>
{body}</svg>
"##
    )
}

/// `anchor` is `start`, `middle` or `end`.
pub(super) fn text(x: f64, y: f64, anchor: &str, words: &str) -> String {
    let words = words.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    format!("<text x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"{anchor}\">{words}</text>\n")
}

pub(super) fn heading(x: f64, words: &str) -> String {
    format!("<g font-size=\"15\" font-weight=\"bold\">{}</g>\n", text(x, 22.0, "start", words))
}

pub(super) fn line(points: &[(f64, f64)], colour: &str, width: f64) -> String {
    let points: Vec<String> = points.iter().map(|(x, y)| format!("{x:.1},{y:.1}")).collect();
    format!("<polyline points=\"{}\" fill=\"none\" stroke=\"{colour}\" stroke-width=\"{width}\"/>\n", points.join(" "))
}

/// Returns an entry of a legend.
pub(super) fn key(x: f64, y: f64, colour: &str, words: &str) -> String {
    line(&[(x, y), (x + 14.0, y)], colour, 8.0) + &text(x + 20.0, y + 4.0, "start", words)
}
