//! Line charts with logarithmic axes as SVG, side by side.

use super::markup::{grouped, heading, key, line, svg, text};

const MARGIN: f64 = 70.0;
const TOP: f64 = 40.0;
const WIDTH: f64 = 370.0;
const HEIGHT: f64 = 280.0;
const GRID: &str = "#ddd";
/// Straight pieces of a curve.
const STEPS: u32 = 40;

pub(super) struct Chart {
    pub title: &'static str,
    pub x_title: &'static str,
    /// The marks of the axes, in ascending order. The first and the last one are the ends.
    pub x_marks: &'static [f64],
    pub y_marks: &'static [f64],
    pub curves: Vec<Curve>,
}

pub(super) struct Curve {
    pub name: &'static str,
    pub colour: &'static str,
    pub function: Box<dyn Fn(f64) -> f64>,
}

pub(super) fn draw(charts: &[Chart]) -> String {
    let body: String =
        charts.iter().enumerate().map(|(at, chart)| chart.draw(MARGIN + at as f64 * (WIDTH + MARGIN + 20.0))).collect();
    svg(charts.len() as f64 * (WIDTH + MARGIN + 30.0), TOP + HEIGHT + 135.0, &body)
}

/// Returns the position of a value on an axis, from 0 to 1.
fn position(marks: &[f64], value: f64) -> f64 {
    (value / marks[0]).log(marks[marks.len() - 1] / marks[0])
}

impl Chart {
    fn draw(&self, left: f64) -> String {
        let x = |value| left + WIDTH * position(self.x_marks, value);
        let y = |value| TOP + HEIGHT * (1.0 - position(self.y_marks, value));
        let bottom = TOP + HEIGHT;
        let mut body = heading(left, self.title) + &text(left + WIDTH / 2.0, bottom + 38.0, "middle", self.x_title);
        for &mark in self.x_marks {
            body += &line(&[(x(mark), TOP), (x(mark), bottom)], GRID, 1.0);
            body += &text(x(mark), bottom + 18.0, "middle", &grouped(mark));
        }
        for &mark in self.y_marks {
            body += &line(&[(left, y(mark)), (left + WIDTH, y(mark))], GRID, 1.0);
            body += &text(left - 8.0, y(mark) + 4.0, "end", &mark.to_string());
        }
        let (first, last) = (self.x_marks[0], self.x_marks[self.x_marks.len() - 1]);
        let mut lines = String::new();
        for (at, curve) in self.curves.iter().enumerate() {
            let values = (0..=STEPS).map(|step| first * (last / first).powf(f64::from(step) / f64::from(STEPS)));
            let points: Vec<_> = values.map(|value| (x(value) - left, y((curve.function)(value)) - TOP)).collect();
            lines += &line(&points, curve.colour, 2.0);
            let (column, row) = ((at / 4) as f64, (at % 4) as f64);
            body += &key(left + column * 205.0, bottom + 62.0 + row * 18.0, curve.colour, curve.name);
        }
        // The inner viewport cuts the curves off at the axes.
        format!("{body}<svg x=\"{left}\" y=\"{TOP}\" width=\"{WIDTH}\" height=\"{HEIGHT}\">\n{lines}</svg>\n")
    }
}
