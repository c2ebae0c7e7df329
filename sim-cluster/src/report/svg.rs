//! The palette of the report's figures, and their conversion to inline SVG.
//!
//! A figure has no background and no fixed text colour, so that it suits a light and a dark page.

use plotters::style::RGBColor;

/// A placeholder for the page's text colour, which [`inline`] replaces.
pub const INK: RGBColor = RGBColor(1, 2, 3);
/// The arm without rebalancing.
pub(crate) const OFF: RGBColor = RGBColor(0xd9, 0x7a, 0x2b);
/// The arm in which the members are a group.
pub(crate) const ON: RGBColor = RGBColor(0x2a, 0x8f, 0xc4);
/// The arm in which each member rebalances alone.
pub(crate) const ALONE: RGBColor = RGBColor(0x9a, 0x6f, 0xd0);
/// A channel whose ends have equal balances.
pub(crate) const BALANCED: RGBColor = RGBColor(0x1f, 0xa0, 0x8a);
/// A channel whose funds are all at one end.
pub(crate) const ONE_SIDED: RGBColor = RGBColor(0xe0, 0x4f, 0x5f);

/// Converts a drawing to inline SVG, which takes the page's text colour and width. `label`
/// describes it for screen readers.
pub fn inline(svg: &str, label: &str) -> String {
    let start = svg.find("<svg").unwrap_or(0);
    let body = svg.get(start..).unwrap_or_default();
    let label = escape(label);
    body.replace("#010203", "currentColor").replacen(
        "<svg ",
        &format!("<svg class=\"figure\" role=\"img\" aria-label=\"{label}\" "),
        1,
    )
}

/// Escapes text for HTML, including attribute values.
pub fn escape(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '&' => safe.push_str("&amp;"),
            '<' => safe.push_str("&lt;"),
            '>' => safe.push_str("&gt;"),
            '"' => safe.push_str("&quot;"),
            '\'' => safe.push_str("&#39;"),
            other => safe.push(other),
        }
    }
    safe
}

pub(crate) fn css(colour: RGBColor) -> String {
    format!("#{:02x}{:02x}{:02x}", colour.0, colour.1, colour.2)
}

/// Interpolates between two colours, with `share` from 0 to 1.
pub fn between(from: RGBColor, to: RGBColor, share: f64) -> RGBColor {
    let mix = |a: u8, b: u8| {
        (f64::from(a) + (f64::from(b) - f64::from(a)) * share.clamp(0.0, 1.0)).round() as u8
    };
    RGBColor(mix(from.0, to.0), mix(from.1, to.1), mix(from.2, to.2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markup_is_escaped() {
        let safe = escape("<script>\"'&</script>");
        assert_eq!(safe, "&lt;script&gt;&quot;&#39;&amp;&lt;/script&gt;");
    }

    #[test]
    fn ink_becomes_the_colour_of_the_page() {
        let drawn = "<?xml?><svg width=\"1\"><text fill=\"#010203\"/></svg>";
        let inline = inline(drawn, "a \"b\"");
        assert!(inline.starts_with("<svg class=\"figure\""));
        assert!(inline.contains("fill=\"currentColor\"") && inline.contains("a &quot;b&quot;"));
    }

    #[test]
    fn colours_mix_from_end_to_end() {
        assert_eq!(between(BALANCED, ONE_SIDED, 0.0), BALANCED);
        assert_eq!(between(BALANCED, ONE_SIDED, 2.0), ONE_SIDED);
        assert_eq!(css(RGBColor(1, 16, 255)), "#0110ff");
    }
}
