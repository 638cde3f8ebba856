//! Draws the report's bar charts and flame graphs.

use std::path::Path;

use leasehold_harness::BoxError;
use plotters::coord::Shift;
use plotters::prelude::*;

use crate::benchmarks::Chart;
use crate::metrics::format_number;
use crate::perf::{CLIENTS, IDLE, Samples};

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;

const WIDTH: i32 = 800;
/// The width of the label column.
const NAMES: i32 = 330;
const ROW: i32 = 26;
/// The height of a flame graph: a title and three rows.
const FLAME: i32 = 4 * ROW;
const LEASEHOLD: RGBColor = RGBColor(30, 110, 190);
const OTHERS: RGBColor = RGBColor(170, 180, 190);

/// Writes a chart to `path`.
pub(crate) fn draw(path: &Path, chart: &Chart) -> Result<(), BoxError> {
    let (what, width, height) = match chart {
        Chart::Bars(what, bars) => (what, WIDTH, i32::try_from(bars.len())? * ROW),
        Chart::Flames(what, flames) => (what, 2 * WIDTH, i32::try_from(flames.len())? * FLAME),
    };
    let area = SVGBackend::new(path, (width.unsigned_abs(), height.unsigned_abs() + 40)).into_drawing_area();
    area.fill(&WHITE)?;
    write(&area, what, (10, 10))?;
    match chart {
        Chart::Bars(_, bars) => draw_bars(&area, bars)?,
        Chart::Flames(_, flames) => {
            for (row, (name, samples)) in (0..).zip(flames) {
                let top = 10 + ROW + row * FLAME;
                write(&area, name, (10, top))?;
                draw_flame(&area, samples, &[], (10.0, top + 20))?;
            }
        }
    }
    Ok(area.present().map_err(|error| format!("{}: {error}", path.display()))?)
}

fn write(area: &Area<'_>, text: &str, at: (i32, i32)) -> Result<(), BoxError> {
    Ok(area.draw(&Text::new(text.replace(['*', '`'], ""), at, ("sans-serif", 14).into_font()))?)
}

/// Draws the bars, scaled so that the longest fills the width.
fn draw_bars(area: &Area<'_>, bars: &[(&str, f64)]) -> Result<(), BoxError> {
    let max = bars.iter().map(|(_, metric)| *metric).fold(f64::MIN_POSITIVE, f64::max);
    let room = f64::from(WIDTH - NAMES - 80);
    for (row, (name, metric)) in (1..).zip(bars) {
        let top = 10 + row * ROW;
        // The value is bounded by the chart width, so the cast is safe.
        let end = NAMES + (room * metric / max) as i32;
        let colour = if name.contains("Leasehold") { LEASEHOLD } else { OTHERS };
        write(area, name, (10, top))?;
        area.draw(&Rectangle::new([(NAMES, top - 2), (end, top + 16)], colour.filled()))?;
        write(area, &format_number(*metric), (end + 6, top))?;
    }
    Ok(())
}

/// Draws the frames under `within` side by side, with each frame's children below it.
fn draw_flame(
    area: &Area<'_>,
    samples: &Samples,
    within: &[&str],
    (mut left, top): (f64, i32),
) -> Result<(), BoxError> {
    /// The approximate width of a character. Narrower frames are omitted.
    const LETTER: f64 = 6.5;
    let widths =
        samples.below(within).into_iter().map(|(name, part)| (name, part * f64::from(2 * WIDTH - 20)));
    for (name, width) in widths.take_while(|(_, width)| *width >= LETTER) {
        let place = [within, &[name]].concat();
        let colour = match place[0] {
            CLIENTS => LEASEHOLD.mix(0.4),
            IDLE => OTHERS.mix(0.2),
            _ => OTHERS.mix(1.0),
        };
        area.draw(&Rectangle::new(
            [(left as i32, top), ((left + width) as i32 - 1, top + 20)],
            colour.filled(),
        ))?;
        let last = name.rsplit("::").find(|part| !part.starts_with('{')).unwrap_or(name);
        let letters = (width / LETTER) as usize;
        if letters > 3 {
            write(area, &last.chars().take(letters).collect::<String>(), (left as i32 + 2, top + 5))?;
        }
        draw_flame(area, samples, &place, (left, top + 22))?;
        left += width;
    }
    Ok(())
}
