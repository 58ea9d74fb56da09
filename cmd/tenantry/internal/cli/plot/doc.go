// Package plot draws line charts as SVG, without scripts and fonts. It starts no goroutines.
package plot
