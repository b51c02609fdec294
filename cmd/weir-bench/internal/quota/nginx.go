package quota

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/internal/test/launch"
)

// nginxConfig proxies to a backend, because a return directive would answer before limit_req applies.
const nginxConfig = `daemon off;
master_process off;
pid nginx.pid;
error_log stderr crit;
events {}
http {
	client_body_temp_path temp;
	proxy_temp_path temp;
	fastcgi_temp_path temp;
	uwsgi_temp_path temp;
	scgi_temp_path temp;
	log_format limiter $limit_req_status;
	access_log access.log limiter;
	limit_req_zone $server_port zone=quota:1m rate=%dr/m;
	limit_req_status %d;
	map $limit_req_status $retry_after { REJECTED %q; }
	server {
		listen %s;
		location / {
			limit_req zone=quota %s;
			add_header Retry-After $retry_after always;
			proxy_pass %s;
		}
	}
}
`

// nginx is a running limiter.
type nginx struct {
	*launch.Process
	url       string
	accessLog string
}

func startNginx(ctx context.Context, program, dir string, c Case, backend string) (*nginx, error) {
	address, err := launch.FreeAddress()
	if err != nil {
		return nil, err
	}
	var burst, retryAfter string
	if c.Burst > 0 {
		burst = fmt.Sprintf("burst=%d nodelay", c.Burst)
	}
	if c.RetryAfter > 0 {
		retryAfter = fmt.Sprint(c.RetryAfter)
	}
	config := filepath.Join(dir, "nginx.conf")
	text := fmt.Sprintf(nginxConfig, c.PerMinute, c.Status, retryAfter, address, burst, backend)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		return nil, err
	}
	p, err := proc.StartServer(ctx, dir, "tcp", address, program, "-p", dir, "-c", config, "-e", "stderr")
	if err != nil {
		return nil, fmt.Errorf("start nginx (install it, or set --nginx): %w", err)
	}
	return &nginx{Process: p, url: "http://" + address + "/", accessLog: filepath.Join(dir, "access.log")}, nil
}

// countAfter waits, and then returns the requests since nginx started.
func (n *nginx) countAfter(ctx context.Context, wait time.Duration) (Result, error) {
	select {
	case <-time.After(wait):
	case <-ctx.Done():
		return Result{}, ctx.Err()
	}
	data, err := os.ReadFile(n.accessLog)
	log := string(data)
	return Result{Accepted: strings.Count(log, "PASSED"), Refused: strings.Count(log, "REJECTED")}, err
}
