package cli

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"os/exec"
	"runtime"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/internal/command"
	"github.com/weir-agent/weir/internal/system/tcplisten"
)

func newOpen(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use: "open", Short: "Open the status page with admin controls",
		Long: "Serves the status page on a local port. Only the first browser to open the printed address gets " +
			"access. The page lets you read, requeue and drop dead letters, and pause delivery. Press Ctrl-C to stop.",
		Example: "  weir open\n  weir open --print --listen 127.0.0.1:9000   # and forward the port with ssh -L",
	}
	onlyPrint := cmd.Flags().Bool("print", false, "print the address without opening a browser")
	listen := cmd.Flags().String("listen", "127.0.0.1:0", "host:port to serve the page on")
	withDaemon(cmd, func(ctx context.Context, c *adminClient) error {
		if _, err := c.request(ctx, http.MethodGet, "/healthz", nil); err != nil {
			return err
		}
		return serveOwnerPage(ctx, s, c, *listen, !*onlyPrint)
	})
	return cmd
}

// serveOwnerPage proxies requests to the admin socket until ctx is done.
func serveOwnerPage(ctx context.Context, s streams, c *adminClient, listen string, browse bool) error {
	ctx, stop := command.UntilSignal(ctx)
	defer stop()
	l, err := tcplisten.Listen(listen)
	if err != nil {
		return fmt.Errorf("--listen: %w", err)
	}
	token := rand.Text()
	server := &http.Server{Handler: guard(token, proxyTo(c)), ReadHeaderTimeout: adminTimeout}
	address := fmt.Sprintf("http://%s/?token=%s", l.Addr(), token)
	fmt.Fprintln(s.out, address)
	if browse {
		// If there is no browser, the user can copy the printed address.
		_ = exec.CommandContext(ctx, browserOpener(runtime.GOOS), address).Start()
	}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// browserOpener returns the program that opens a URL in the user's browser on a system.
func browserOpener(system string) string {
	if system == "darwin" {
		return "open"
	}
	return "xdg-open"
}

func proxyTo(c *adminClient) http.Handler {
	return &httputil.ReverseProxy{
		Transport: c.http.Transport,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host, r.Out.Host = "http", "weir", "weir"
			r.Out.Header.Del("Origin") // guard has checked it
			r.Out.Header.Del("Cookie")
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, err.Error(), http.StatusBadGateway)
		},
	}
}

// pageCookie returns the name of the cookie for a request. It has the port, because a browser shares its cookies among
// the ports of a host, and a second weir open must not replace the cookie of the first.
func pageCookie(r *http.Request) string {
	_, port, _ := net.SplitHostPort(r.Host) // empty for port 80
	return "weir-open-" + port
}

// guard admits a single browser. The token in the URL can be exchanged once for a cookie, which is
// accepted only on same-origin requests.
func guard(token string, next http.Handler) http.Handler {
	cookie := rand.Text()
	unused := make(chan struct{}, 1)
	unused <- struct{}{}
	equal := func(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if equal(r.URL.Query().Get("token"), token) {
			select {
			case <-unused:
				http.SetCookie(w, &http.Cookie{
					Name: pageCookie(r), Value: cookie, Path: "/", HttpOnly: true, SameSite: http.SameSiteStrictMode,
					Expires: time.Now().Add(24 * time.Hour),
				})
				http.Redirect(w, r, "/", http.StatusSeeOther)
			default:
				http.Error(w, "this address has already been used: run weir open again", http.StatusForbidden)
			}
			return
		}
		got, err := r.Cookie(pageCookie(r))
		origin := r.Header.Get("Origin")
		if err != nil || !equal(got.Value, cookie) || origin != "" && origin != "http://"+r.Host {
			http.Error(w, "open the address that weir open prints", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}
