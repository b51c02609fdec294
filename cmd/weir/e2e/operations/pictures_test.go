//go:build browser

package operations

import (
	"bytes"
	"flag"
	"fmt"
	"image"
	"image/color"
	"image/draw"
	"image/gif"
	"image/png"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

// This file takes the manual's pictures of the status page, for make pictures. They show real runs in real time.

var pictures = flag.String("pictures", "", "write pictures of the status page into this directory")

// refreshesPerMinute is how often the page fetches the status.
const refreshesPerMinute = 30

// screenshot saves a picture of the whole page, if -pictures is set.
func (v view) screenshot(name string) {
	v.t.Helper()
	if *pictures == "" {
		return
	}
	picture, err := chromedp.Run(v.ctx, chromedp.FullScreenshot(100))
	if err == nil {
		err = os.WriteFile(filepath.Join(*pictures, name+".png"), picture, 0o644)
	}
	if err != nil {
		v.t.Fatal(err)
	}
}

// shop is a daemon that weir config init has set up, with an endpoint for its orders and its page in a browser.
type shop struct {
	view
	dir string
	// answer is the status with which the endpoint answers every request.
	answer *atomic.Int64
	frames []image.Image
}

func openShop(t *testing.T, settings ...string) *shop {
	t.Helper()
	if *pictures == "" {
		t.Skip("only make pictures runs this")
	}
	t.Parallel()
	chromium := browser(t)
	answer := &atomic.Int64{}
	answer.Store(http.StatusOK)
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body bytes.Buffer
		_, _ = body.ReadFrom(r.Body)
		if strings.Contains(body.String(), `"amount":"`) {
			http.Error(w, "amount must be a number", http.StatusUnprocessableEntity)
			return
		}
		w.WriteHeader(int(answer.Load()))
	}))
	t.Cleanup(endpoint.Close)

	home := t.TempDir()
	start := exec.Command(weirtest.Binary(t), "config", "init", "weir.toml", "--sink-url", endpoint.URL+"/orders")
	start.Dir = home
	if out, err := start.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", start, err, out)
	}
	run := exec.Command(weirtest.Binary(t), "run", "--config", "weir.toml", "--admin", "127.0.0.1:0")
	run.Dir = home
	run.Env = append(os.Environ(), settings...)
	daemon := launchtest.Start(t, run)

	s := &shop{view: view{t: t, ctx: chromium, log: daemon.Log}, dir: filepath.Join(home, "weir-data"), answer: answer}
	s.do(chromedp.EmulateViewport(1200, 900), chromedp.Navigate("http://"+weirtest.PageOf(daemon)+"/"))
	s.scheme("light")
	s.until(`document.querySelectorAll("canvas").length === 6`)
	return s
}

// takeOrders pushes 100 orders a second until the test ends. Each has a note of the given length.
func (s *shop) takeOrders(noteBytes int) {
	ctx := s.t.Context()
	done := make(chan struct{})
	s.t.Cleanup(func() { <-done })
	go func() {
		defer close(done)
		producer := weir.NewProducer(weir.ProducerOptions{Path: filepath.Join(s.dir, "weir.sock")})
		defer producer.Close(ctx)
		tick := time.NewTicker(10 * time.Millisecond)
		defer tick.Stop()
		note := strings.Repeat("x", noteBytes)
		for order := 1; ctx.Err() == nil; order++ {
			record := fmt.Appendf(nil, `{"order":%d,"amount":25,"note":%q}`, order, note)
			_ = producer.Send(ctx, record, func(weir.Outcome) {})
			<-tick.C
		}
	}()
}

// film lets some minutes pass, and keeps a frame of the page's first screen every ten seconds.
func (s *shop) film(minutes int) {
	s.t.Helper()
	const framesPerMinute = 6
	for range minutes * framesPerMinute {
		s.awaitRefreshes(refreshesPerMinute / framesPerMinute)
		picture, err := chromedp.Run(s.ctx, chromedp.CaptureScreenshot())
		if err != nil {
			s.t.Fatal(err)
		}
		frame, err := png.Decode(bytes.NewReader(picture))
		if err != nil {
			s.t.Fatal(err)
		}
		s.frames = append(s.frames, frame)
	}
}

// shoot saves a picture once the page's three answers have the given levels.
func (s *shop) shoot(name, levels string) {
	s.t.Helper()
	s.until(`["accepted", "delivered", "space"].map(id => document.getElementById(id).className).join(" ") === "` +
		levels + `"`)
	s.screenshot(name)
}

// saveFilm writes the frames as an animation.
func (s *shop) saveFilm(name string) {
	s.t.Helper()
	const frameTime, lastFrameTime = 30, 300 // hundredths of a second
	palette := commonColors(s.frames)
	film := &gif.GIF{}
	var previous *image.Paletted
	for _, frame := range s.frames {
		whole := image.NewPaletted(frame.Bounds(), palette)
		draw.Draw(whole, whole.Rect, frame, frame.Bounds().Min, draw.Src)
		film.Image = append(film.Image, changedPixels(previous, whole))
		film.Delay = append(film.Delay, frameTime)
		previous = whole
	}
	film.Delay[len(film.Delay)-1] = lastFrameTime
	var file bytes.Buffer
	err := gif.EncodeAll(&file, film)
	if err == nil {
		err = os.WriteFile(filepath.Join(*pictures, name+".gif"), file.Bytes(), 0o644)
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

// commonColors returns a palette of the transparent color, followed by the frames' 255 most frequent colors.
func commonColors(frames []image.Image) color.Palette {
	counts := map[color.RGBA]int{}
	for _, frame := range frames {
		bounds := frame.Bounds()
		for y := bounds.Min.Y; y < bounds.Max.Y; y++ {
			for x := bounds.Min.X; x < bounds.Max.X; x++ {
				counts[color.RGBAModel.Convert(frame.At(x, y)).(color.RGBA)]++
			}
		}
	}
	colors := slices.SortedFunc(maps.Keys(counts), func(a, b color.RGBA) int { return counts[b] - counts[a] })
	palette := color.Palette{color.Transparent}
	for _, c := range colors[:min(len(colors), 255)] {
		palette = append(palette, c)
	}
	return palette
}

// changedPixels returns a frame that is transparent wherever it equals the previous one, which keeps the file small.
func changedPixels(previous, next *image.Paletted) *image.Paletted {
	if previous == nil {
		return next
	}
	changes := image.NewPaletted(next.Rect, next.Palette)
	for i, pixel := range next.Pix {
		if pixel != previous.Pix[i] {
			changes.Pix[i] = pixel
		}
	}
	return changes
}

func TestPicturesOfAnOutage(t *testing.T) {
	s := openShop(t)
	s.shoot("page-idle", "good good good")
	s.takeOrders(100)
	s.film(3)
	s.shoot("page-load", "good good good")
	s.frames = s.frames[len(s.frames)-4:]

	s.answer.Store(http.StatusServiceUnavailable)
	s.film(6)
	s.shoot("page-outage", "good bad good")
	s.answer.Store(http.StatusOK)
	s.film(2)
	s.shoot("page-recovered", "good good good")
	s.saveFilm("outage")

	for order := range 3 {
		weirtest.PushText(t, s.dir, fmt.Sprintf(`{"order":%d,"amount":"twelve"}`, order))
	}
	s.film(1)
	s.shoot("page-refusing", "good warn good")
}

func TestPicturesOfANearlyFullWAL(t *testing.T) {
	s := openShop(t, "WEIR_WAB_MAX_BYTES=64MiB", "WEIR_WAB_SEGMENT_BYTES=1MiB")
	s.takeOrders(1200)
	s.film(2)
	s.answer.Store(http.StatusServiceUnavailable)
	s.film(5)
	s.shoot("page-full", "good bad bad")
}

func TestPicturesOfALoss(t *testing.T) {
	s := openShop(t, "WEIR_DRAIN_MAX_AGE=3m")
	s.takeOrders(100)
	s.film(2)
	s.answer.Store(http.StatusServiceUnavailable)
	s.film(5)
	s.answer.Store(http.StatusOK)
	s.film(2)
	s.until(`document.getElementById("delivered").textContent.startsWith("weir has lost")`)
	s.shoot("page-loss", "good bad good")
	s.do(chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile))
	s.awaitRefreshes(1)
	s.screenshot("page-loss-phone")
}
