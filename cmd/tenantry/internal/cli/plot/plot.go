package plot

import (
	"fmt"
	"html"
	"math"
	"strings"
)

// Chart has lines with common axes. The axes span all points.
type Chart struct {
	Title string
	X, Y  Axis
	Lines []Line
}

// Axis begins at 0, unless it is logarithmic. Then its values must be positive.
type Axis struct {
	Log   bool
	Label func(value float64) string
}

// Line is a series of points. A dashed line has the color of the line before it.
type Line struct {
	Name   string
	Dashed bool
	Points []Point
}

// Point is a point of a line.
type Point struct{ X, Y float64 }

// The layout in pixels. The legend has a column for each color.
const (
	width, height            = 720, 340
	left, right, top, bottom = 64, 690, 40, 265
	legendTop, legendColumn  = 308, 210
)

// SVG returns the chart as an image, which can also stand inside of an HTML page.
func (c *Chart) SVG() string {
	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" role="img" `+
		`aria-label="%s" font-family="sans-serif" font-size="12" fill="#222">
<rect width="100%%" height="100%%" fill="white"/>
<text x="%d" y="22" font-size="14" font-weight="bold">%[3]s</text>
`, width, height, html.EscapeString(c.Title), left)
	x := c.fit(c.X, func(p Point) float64 { return p.X }, left, right)
	y := c.fit(c.Y, func(p Point) float64 { return p.Y }, bottom, top)
	for _, v := range x.ticks {
		fmt.Fprintf(&b, `<path d="M%.1f %dV%d" stroke="#e4e4e4"/>`, x.pixel(v), top, bottom)
		writeText(&b, x.pixel(v), bottom+14, "middle", c.X.Label(v))
	}
	for _, v := range y.ticks {
		fmt.Fprintf(&b, `<path d="M%d %.1fH%d" stroke="#e4e4e4"/>`, left, y.pixel(v), right)
		writeText(&b, left-6, y.pixel(v), "end", c.Y.Label(v))
	}
	column := 0
	for i, l := range c.Lines {
		if i > 0 && !l.Dashed {
			column++
		}
		l.write(&b, column, x, y)
	}
	return b.String() + "</svg>\n"
}

// write draws the line, and its entry in a column of the legend.
func (l *Line) write(b *strings.Builder, column int, x, y scale) {
	colors := [...]string{"#0072b2", "#d55e00", "#009e73"} // they differ for color-blind readers, too
	dashes, keyX, keyY := "none", float64(left+column*legendColumn), float64(legendTop)
	if l.Dashed {
		dashes, keyY = "3 5", keyY+18
	}
	fmt.Fprintf(b, `<path fill="none" stroke="%s" stroke-width="2" stroke-linecap="round" `+
		`stroke-dasharray="%s" d="M%v %vh20`, colors[column%len(colors)], dashes, keyX, keyY)
	format := "M%.1f %.1fh0" // a single point shows as a dot
	for _, p := range l.Points {
		fmt.Fprintf(b, format, x.pixel(p.X), y.pixel(p.Y))
		format = "L%.1f %.1f"
	}
	b.WriteString(`"/>`)
	writeText(b, keyX+27, keyY, "start", l.Name)
}

func writeText(b *strings.Builder, x, y float64, anchor, text string) {
	fmt.Fprintf(b, `<text x="%.1f" y="%.1f" text-anchor="%s">%s</text>`+"\n", x, y+4, anchor,
		html.EscapeString(text))
}

// scale maps the values from the first to the last tick to pixels.
type scale struct {
	log      bool
	ticks    []float64 // at least two
	from, to float64
}

// fit returns a scale with round ticks that spans a value of all points.
func (c *Chart) fit(a Axis, value func(Point) float64, from, to float64) scale {
	low, high := math.Inf(1), 0.0
	for _, l := range c.Lines {
		for _, p := range l.Points {
			low, high = min(low, value(p)), max(high, value(p))
		}
	}
	if high == 0 {
		low, high = 1, 1
	}
	s, step := scale{log: a.Log, from: from, to: to}, roundUp(high/6)
	for i := 0; i < 2 || s.ticks[i-1] < high; i++ {
		tick := float64(i) * step
		if a.Log {
			tick = math.Pow10(exponent(low) + i)
		}
		s.ticks = append(s.ticks, tick)
	}
	return s
}

func (s scale) pixel(v float64) float64 {
	first, last := s.ticks[0], s.ticks[len(s.ticks)-1]
	part := v / last
	if s.log {
		part = math.Log(v/first) / math.Log(last/first)
	}
	return s.from + part*(s.to-s.from)
}

func exponent(v float64) int { return int(math.Floor(math.Log10(v))) }

// roundUp returns the next of 1, 2, 5, 10, 20, and so on.
func roundUp(v float64) float64 {
	unit := math.Pow10(exponent(v))
	for _, factor := range []float64{1, 2, 5} {
		if v <= factor*unit {
			return factor * unit
		}
	}
	return 10 * unit
}
