package daemon

import (
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/condition"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/base/histogram"
)

func requestsStatus(r drain.RequestStats) admin.Requests {
	if r.WaitUntil.IsZero() {
		r.WaitStatus = 0
	}
	return admin.Requests{
		InFlight:      r.InFlight,
		Limit:         r.Limit,
		Maximum:       r.Maximum,
		AtLimit:       r.AtLimit,
		RecentSeconds: r.Recent.Seconds(),
		Timeouts:      r.Timeouts,
		LastTimeout:   timeOrNil(r.LastTimeout),
		WaitUntil:     timeOrNil(r.WaitUntil),
		WaitStatus:    r.WaitStatus,

		UploadBytesPerSecond: int64(r.UploadRate),
	}
}

func requestSettings(cfg *config.Config, s *config.Sink) (r condition.RequestSettings) {
	r.Timeout, r.TimeoutSetting = cfg.RequestTimeout(s)
	r.HasFloor = cfg.DrainOf(s).MinConcurrency > 1
	r.FloorSetting, r.MaximumSetting = cfg.ConcurrencySettings(s)
	return r
}

func (rp *reporter) requestTimes() (all []histogram.Times) {
	for _, v := range rp.sinks.deliveries {
		all = append(all, v.Stats().Requests.Times)
	}
	return all
}
