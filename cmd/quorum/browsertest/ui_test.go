package browsertest

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/quorumlock/quorum/internal/testserver"
)

var pictures = flag.String("pictures", "", "directory in which to save screenshots of quorum ui")

// start runs quorum for the duration of the test and returns its first line of output.
func start(t *testing.T, binary string, env []string, args ...string) string {
	t.Helper()
	cmd := testserver.Command(t, binary, args...)
	cmd.Env = append(os.Environ(), env...)
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the process is killed when the test's context is canceled
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatalf("quorum %s: %v", strings.Join(args, " "), err)
	}
	return strings.TrimSpace(line)
}

// This test watches quorum ui while a store fails and a lock is forced. The key and label contain
// HTML.
func TestUIShowsStoreAndLockState(t *testing.T) {
	binary := buildCommand(t)
	var nodes []*testserver.RedisNode
	stores := "QUORUM_STORES="
	for i := range 3 {
		nodes = append(nodes, testserver.Redis(t))
		stores += fmt.Sprintf("redis://%s/0?name=redis-%c ", nodes[i].Addr, 'a'+i)
	}
	env := []string{stores, "QUORUM_CALL_LIMIT=10s"} // a loaded machine may exceed the default
	do := func(args ...string) {
		t.Helper()
		cmd := testserver.Command(t, binary, args...)
		cmd.Env = append(os.Environ(), env...)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("quorum %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
	do("init", "--yes")
	url := start(t, binary, env, "ui", "--listen", testserver.Host()+":0", "--interval", "200ms")

	root := browser(t)
	ctx, cancel := context.WithTimeout(root, 5*time.Minute)
	defer cancel()
	page := &problems{own: url}
	if err := chromedp.Listen(ctx, page.listen); err != nil {
		t.Fatal(err)
	}
	if err := chromedp.Do(ctx, chromedp.Navigate(url)); err != nil {
		t.Fatal(err)
	}
	waitForText(t, ctx, "Quorum available: 3 of 3 stores can vote", "No locks are held", "No store failures")
	checkLayout(t, ctx, "nothing")

	const name, label = `<img src=x onerror=alert(1)>`, `<b>bold</b>`
	for _, key := range []string{name, "nightly-report", "orders/2026-12/" + strings.Repeat("a-long-name/", 12)} {
		start(t, binary, env, "run", "--order", "all-at-once", "--label", label, key, "--", "sh", "-c", "echo started; exec sleep 1000")
	}
	waitForText(t, ctx, "3 locks are held", name, label)
	// A redraw replaces the element, so it must be found and focused in one step.
	if _, err := chromedp.Run(ctx, chromedp.Evaluate[bool](`document.querySelector("summary").focus(), true`)); err != nil {
		t.Fatal(err)
	}
	if err := chromedp.Do(ctx, chromedp.KeyEvent(kb.Enter)); err != nil {
		t.Fatal(err)
	}
	waitForText(t, ctx, "Quorum: 3 votes, 2 required", "✓ granted", "token ")

	nodes[1].Stop()
	do("force", "--yes", "--label", "the operator", "nightly-report")
	waitForText(t, ctx, "Quorum available: 2 of 3 stores can vote", "No redundancy", "redis-b: unreachable",
		"Quorum: 2 votes, 2 required", "✕ unavailable", "nightly-report: forcibly acquired from "+label, "by the operator")
	checkLayout(t, ctx, "one-store-down")
	nodes[2].Stop()
	waitForText(t, ctx, "Quorum unavailable: 1 of 3 stores can vote", "A quorum requires 2 votes", "quorum lost")
	checkLayout(t, ctx, "no-locks")
	page.check(t)
}

// waitForText waits until the page contains all parts.
func waitForText(t *testing.T, ctx context.Context, parts ...string) {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; {
		text := read(t, ctx, "body")
		missing := ""
		for _, part := range parts {
			if !strings.Contains(text, part) {
				missing = part
			}
		}
		if missing == "" {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("the page does not show %q:\n%s", missing, text)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// checkLayout checks the page for overflow and contrast at desktop and phone sizes, in light and
// dark mode.
func checkLayout(t *testing.T, ctx context.Context, name string) {
	t.Helper()
	for _, width := range []int64{1280, 390} {
		for _, scheme := range []string{"light", "dark"} {
			if err := chromedp.Do(ctx, chromedp.EmulateViewport(width, 900)); err != nil {
				t.Fatal(err)
			}
			media := emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}}
			if _, err := chromedp.Call(ctx, emulation.SetEmulatedMedia, media); err != nil {
				t.Fatal(err)
			}
			faults, err := chromedp.Run(ctx, chromedp.Evaluate[[]string](findLayoutProblems))
			if err != nil {
				t.Fatal(err)
			}
			for _, fault := range faults {
				t.Errorf("%s, %d pixels wide, %s: %s", name, width, scheme, fault)
			}
			if *pictures == "" {
				continue
			}
			picture, err := chromedp.Run(ctx, chromedp.FullScreenshot(100))
			if err == nil {
				err = os.WriteFile(filepath.Join(*pictures, fmt.Sprintf("%s-%d-%s.png", name, width, scheme)), picture, 0o666)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
}

// findLayoutProblems is JavaScript that finds overflowing elements and text below the WCAG contrast
// ratio of 4.5.
const findLayoutProblems = `(() => {
  const faults = [];
  if (document.documentElement.scrollWidth > innerWidth) faults.push("the page is " + document.documentElement.scrollWidth + " pixels wide");
  const channels = color => color.match(/[\d.]+/g).map(Number);
  const light = color => {
    const [r, g, b] = channels(color).map(c => c / 255).map(c => c <= 0.03928 ? c / 12.92 : ((c + 0.055) / 1.055) ** 2.4);
    return 0.2126 * r + 0.7152 * g + 0.0722 * b;
  };
  const behind = e => {
    const color = getComputedStyle(e).backgroundColor, alpha = channels(color)[3];
    return alpha === 0 && e.parentElement ? behind(e.parentElement) : color;
  };
  const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  while (texts.nextNode()) {
    const e = texts.currentNode.parentElement, text = texts.currentNode.data.trim(), box = e.getBoundingClientRect();
    if (!text || !box.width || e.closest("noscript")) continue;
    const [a, b] = [light(getComputedStyle(e).color), light(behind(e))].sort((a, b) => b - a);
    const contrast = (a + 0.05) / (b + 0.05);
    if (contrast < 4.5) faults.push("the contrast of " + JSON.stringify(text) + " is " + contrast.toFixed(1));
    if (box.right > innerWidth + 1) faults.push(JSON.stringify(text) + " overflows the viewport");
  }
  return faults;
})()`
