//! Bar charts of the web UI, as SVG. The style sheet replaces their colours, for light and dark
//! mode.

use maud::{Html, html};
use plotters::prelude::*;

/// Placeholders for colours, by which the style sheet selects the shapes.
const BAR: RGBColor = RGBColor(0, 0, 1);
const FAILED: RGBColor = RGBColor(0, 0, 2);

/// One drawing of a chart.
struct ChartLayout {
    class: &'static str,
    width: u32,
    height: u32,
    labels: usize,
}

/// A chart is drawn twice, because scaled text would be unreadable on a phone.
const LAYOUTS: [ChartLayout; 2] = [
    ChartLayout { class: "wide", width: 900, height: 220, labels: 10 },
    ChartLayout { class: "narrow", width: 340, height: 180, labels: 4 },
];

const DIGIT_WIDTH: u32 = 8;

/// One period of a chart.
pub struct ChartBar {
    /// Text below the bar, which must not come from a user.
    pub label: String,
    pub value: f64,
    /// The part of the value that is marked as failed.
    pub failed: f64,
}

/// Renders a chart with its caption. `table` has the same data as text.
pub fn bar_chart(caption: &str, bars: &[ChartBar], table: &Html) -> Html {
    html! {
        figure {
            figcaption { (caption) }
            div .chart aria-hidden="true" {
                @for layout in &LAYOUTS {
                    @let svg = draw(bars, layout).unwrap_or_default();
                    div .(layout.class) { (Html::from_already_escaped(svg)) }
                }
            }
            details { summary { "Show as a table" } (table) }
        }
    }
}

fn draw(bars: &[ChartBar], layout: &ChartLayout) -> Option<String> {
    let highest = bars.iter().map(|bar| bar.value).fold(0.0, f64::max);
    let top = if highest > 0.0 { highest * 1.05 } else { 1.0 };
    let decimals = (1.0 - top.log10().floor()).max(0.0) as usize;
    let are_counts = bars.iter().all(|bar| bar.value.fract() == 0.0);
    let number = |value: &f64| match format!("{value:.decimals$}") {
        _ if are_counts && value.fract() != 0.0 => String::new(),
        text if decimals == 0 => text,
        text => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
    };
    let label = |at: &f64| bars.get(*at as usize).filter(|_| at.fract() == 0.0);
    let digits = format!("{top:.decimals$}").len() as u32;
    let mut svg = String::new();
    {
        let area =
            SVGBackend::with_string(&mut svg, (layout.width, layout.height)).into_drawing_area();
        let mut chart = ChartBuilder::on(&area)
            .margin_top(8)
            .margin_right(12)
            .x_label_area_size(24)
            .y_label_area_size(DIGIT_WIDTH * (digits + 2))
            .build_cartesian_2d(-0.5..bars.len() as f64 - 0.5, 0.0..top)
            .ok()?;
        chart
            .configure_mesh()
            .disable_x_mesh()
            .max_light_lines(0)
            .x_labels(layout.labels)
            .y_labels(5)
            .x_label_formatter(&|at| label(at).map(|bar| bar.label.clone()).unwrap_or_default())
            .y_label_formatter(&number)
            .axis_style(TRANSPARENT)
            .draw()
            .ok()?;
        let shapes = bars.iter().zip(0..).flat_map(|(bar, at)| {
            let left = f64::from(at) - 0.36;
            let right = f64::from(at) + 0.36;
            let parts = [(bar.value, BAR), (bar.failed, FAILED)].into_iter();
            parts.filter(|(value, _)| *value > 0.0).map(move |(value, colour)| {
                // A small value stays visible beside large ones.
                Rectangle::new([(left, value.max(top / 100.0)), (right, 0.0)], colour.filled())
            })
        });
        chart.draw_series(shapes).ok()?;
        area.present().ok()?;
    }
    Some(svg)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_amount_gets_a_bar_and_a_scale() {
        for (value, tick) in [(0.0, "0"), (4e-9, "0.000000002"), (40.0, "20"), (1e21, "0")] {
            let bar = |value| ChartBar { label: "day".to_owned(), value, failed: 0.0 };
            let svg = draw(&[bar(0.0), bar(value)], &LAYOUTS[0]).unwrap();
            assert_eq!(svg.matches("#000001").count(), usize::from(value > 0.0), "{svg}");
            assert!(svg.lines().any(|line| line == tick), "{value}: {svg}");
        }
    }
}
