package browser

import (
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
)

// resize sets the size of the window in CSS pixels. A size of zero restores the default.
func (b *tab) resize(width, height int64) {
	b.t.Helper()
	size := emulation.SetDeviceMetricsOverrideParams{Width: width, Height: height}
	if _, err := chromedp.Call(b.ctx, emulation.SetDeviceMetricsOverride, size); err != nil {
		b.t.Fatal(err)
	}
}

// fitsPhone checks the open page at a width of 390 pixels: it does not scroll sideways, every link of the navigation is visible, and no
// Copy button covers its text.
func (b *tab) fitsPhone() {
	b.t.Helper()
	b.resize(390, 844)
	defer b.resize(0, 0)
	b.await("innerWidth == 390 && document.documentElement.scrollWidth <= innerWidth") // charts are redrawn a frame later
	for _, f := range js[[]string](b, `[
		...[...document.querySelectorAll("header nav a")].filter((a) => {
			const box = a.getBoundingClientRect();
			return box.width == 0 || box.left < 0 || box.right > innerWidth;
		}).map((a) => "the link " + a.textContent + " is not visible"),
		...[...document.querySelectorAll(".command")].filter((c) => {
			const text = c.querySelector("pre").getBoundingClientRect(), button = c.querySelector("button").getBoundingClientRect();
			return button.left < text.right && button.top < text.bottom;
		}).map((c) => "the Copy button covers " + c.textContent),
	]`) {
		b.t.Errorf("%s at 390 px: %s", js[string](b, "location.pathname"), f)
	}
}
