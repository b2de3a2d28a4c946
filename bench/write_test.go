//go:build linux

package bench

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/go-analyze/charts"

	"github.com/quorumlock/quorum/bench/internal/blocks"
)

// pages are the files that contain generated tables.
var pages = []string{"../README.md", "results/README.md"}

// write replaces the measured blocks in the pages and draws the chart.
func (r *report) write(results string, pages ...string) error {
	r.blocks["machine"] = machine()
	if r.plotted != nil {
		if err := plotThroughput(filepath.Join(results, "throughput.svg"), r.plotted); err != nil {
			return err
		}
	}
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			return err
		}
		out := string(text)
		for name, block := range r.blocks {
			out = blocks.Replace(out, name, block)
		}
		if err := os.WriteFile(page, []byte(out), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// machine describes the hardware and the toolchain.
func machine() string {
	model := "an unknown processor"
	text, _ := os.ReadFile("/proc/cpuinfo") // Linux only
	for line := range strings.Lines(string(text)) {
		if key, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(key) == "model name" {
			model = strings.TrimSpace(value)
			break
		}
	}
	return fmt.Sprintf("The clients and all servers share %d cores (%s; %s/%s, %s).",
		runtime.NumCPU(), model, runtime.GOOS, runtime.GOARCH, runtime.Version())
}

// plotThroughput draws the lock rate of each row as a bar chart.
func plotThroughput(file string, t *setting) error {
	var labels []string
	var rates []float64
	for _, r := range slices.Backward(t.rows) { // the last bar is drawn on top
		labels = append(labels, r.name+"\u2003") // leaves room for wider fonts
		rates = append(rates, t.median(r.name, "rate"))
	}
	o := charts.NewBarChartOptionWithData([][]float64{rates})
	o.Horizontal = true
	o.Title.Text = "Locks per second: 3 Redis servers, 128 goroutines"
	o.ValueAxis = []charts.ValueAxisOption{{Min: new(0.0), ValueFormatter: whole}}
	o.CategoryAxis.Labels = labels
	o.Padding = charts.NewBoxEqual(20)
	p := charts.NewPainter(charts.PainterOptions{OutputFormat: charts.ChartOutputSVG, Width: 900, Height: 120 + 40*len(labels)})
	if err := p.BarChart(o); err != nil {
		return err
	}
	svg, err := p.Bytes()
	if err != nil {
		return err
	}
	return os.WriteFile(file, svg, 0o644)
}

// fakeReport returns a report with made-up figures.
func fakeReport() *report {
	rate := 0.0
	t := interleave(headlineRows, 1, func(row, int) sample {
		rate += 1000
		return sample{"rate": rate}
	})
	return &report{blocks: map[string]string{"headline": headline{t, t, t, t, t, t, t, t, t, t}.String()}, plotted: t}
}

func TestReportReplacesOnlyMeasuredBlocks(t *testing.T) {
	dir := t.TempDir()
	page := filepath.Join(dir, "page.md")
	text := "before\n<!-- bench: headline -->\n\nold\n\n<!-- /bench -->\nbetween\n<!-- bench: capacity -->\n\nkept\n\n<!-- /bench -->\n"
	if err := os.WriteFile(page, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := fakeReport().write(dir, page); err != nil {
		t.Fatal(err)
	}
	out, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	got := string(out)
	for _, want := range []string{"before\n", "| 3 Redis, 128 goroutines", " 2000 ", "servers share", "\nbetween\n", "kept"} {
		if !strings.Contains(got, want) {
			t.Errorf("the page lacks %q:\n%s", want, got)
		}
	}
	if strings.Contains(got, "\nold\n") {
		t.Errorf("the page still has the old block:\n%s", got)
	}
	svg, err := os.ReadFile(filepath.Join(dir, "throughput.svg"))
	for d := xml.NewDecoder(strings.NewReader(string(svg))); err == nil; {
		_, err = d.Token()
	}
	if !errors.Is(err, io.EOF) {
		t.Errorf("the chart is not valid XML: %v", err)
	}
}
