package main

import (
	"bytes"
	"fmt"
	"html"
)

// The layout of the plot in pixels: panels side by side, each with a chart and a title.
const (
	panels       = 4 // in a row
	panelWidth   = 232
	panelHeight  = 190
	chartWidth   = 170
	chartHeight  = 130
	marginLeft   = 44
	marginTop    = 24
	legendHeight = 30
)

// colors are the colors of the policies. They differ for color-blind readers, too.
var colors = [...]string{"#d55e00", "#0072b2", "#999999", "#009e73"}

// svg returns a plot with a panel for each load: the hit ratio by the size of the cache.
func svg(results []result) []byte {
	var b bytes.Buffer
	rows := (len(results) + panels - 1) / panels
	width, height := panels*panelWidth, rows*panelHeight+legendHeight
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" `+
		`font-family="sans-serif" font-size="11">`+"\n", width, height)
	fmt.Fprintf(&b, `<rect width="%d" height="%d" fill="white"/>`+"\n", width, height)
	for i, p := range policies {
		x := marginLeft + i*110
		fmt.Fprintf(&b, `<path d="M%d 14h18" stroke="%s" stroke-width="2"/><text x="%d" y="18">%s</text>`+
			"\n", x, colors[i], x+23, p.name)
	}
	for i, r := range results {
		fmt.Fprintf(&b, `<g transform="translate(%d %d)">`+"\n", i%panels*panelWidth+marginLeft,
			i/panels*panelHeight+legendHeight+marginTop)
		r.plot(&b)
		b.WriteString("</g>\n")
	}
	b.WriteString("</svg>\n")
	return b.Bytes()
}

func (r *result) plot(b *bytes.Buffer) {
	fmt.Fprintf(b, `<text y="-8" font-weight="bold">%s</text>`+"\n", html.EscapeString(r.name))
	for percent := 0; percent <= 100; percent += 50 {
		x, y := percent*chartWidth/100, chartHeight-percent*chartHeight/100
		fmt.Fprintf(b, `<path d="M0 %dh%d" stroke="#ddd"/>`+
			`<text x="-4" y="%d" text-anchor="end">%d %%</text>`+
			`<text x="%d" y="%d" text-anchor="middle">%d %%</text>`+"\n",
			y, chartWidth, y+4, percent, x, chartHeight+14, percent)
	}
	for p := len(r.ratios) - 1; p >= 0; p-- { // Tenantry's own line is on top
		fmt.Fprintf(b, `<polyline fill="none" stroke="%s" stroke-width="2" points="`, colors[p])
		for i, ratio := range r.ratios[p] {
			fmt.Fprintf(b, "%.1f,%.1f ", float64(sizes[i])*chartWidth/100, chartHeight*(1-ratio/100))
		}
		b.WriteString(`"/>` + "\n")
	}
}
