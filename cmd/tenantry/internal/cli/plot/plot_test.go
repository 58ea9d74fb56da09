package plot

import (
	"encoding/xml"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestPointsStayInsideAndTextStaysText(t *testing.T) {
	const text = `<b a="1">&`
	rapid.Check(t, func(t *rapid.T) {
		axis := Axis{rapid.Bool().Draw(t, "log"), func(float64) string { return text }}
		line := Line{Name: text}
		for _, v := range rapid.SliceOf(rapid.Float64Range(1e-6, 1e9)).Draw(t, "values") {
			line.Points = append(line.Points, Point{v, v})
		}
		c := Chart{text, axis, axis, []Line{line}}
		s := c.fit(axis, func(p Point) float64 { return p.X }, 0, 100)
		for _, p := range line.Points {
			if at := s.pixel(p.X); !(at > -0.01 && at < 100.01) {
				t.Fatalf("%v is at %v; ticks %v", p.X, at, s.ticks)
			}
		}
		var image struct {
			Texts []string `xml:"text"`
		}
		svg := c.SVG()
		if err := xml.Unmarshal([]byte(svg), &image); err != nil || strings.Contains(svg, "NaN") ||
			!slices.Equal(slices.Compact(image.Texts), []string{text}) {
			t.Fatalf("%v\n%s", err, svg)
		}
	})
}
