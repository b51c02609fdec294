package cli

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/spf13/pflag"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/internal/format/field"
	"github.com/weir-agent/weir/internal/setting"
)

// sampleRecordFlags lets config check name the sinks of a record.
func sampleRecordFlags(flags *pflag.FlagSet) func(setting.Config, io.Writer) error {
	body := flags.String("record", "", "name the sinks that would get this record")
	pairs := flags.StringArray("header", nil, "a header or an outbox's column of that record, as NAME=VALUE (repeatable)")
	return func(cfg setting.Config, out io.Writer) error {
		if !flags.Changed("record") && len(*pairs) == 0 {
			return nil
		}
		header := http.Header{}
		for _, pair := range *pairs {
			at := strings.IndexAny(pair, "=:")
			if at < 1 {
				return errors.New("--header: write it as NAME=VALUE, like type=order.paid")
			}
			header.Add(strings.TrimSpace(pair[:at]), strings.TrimSpace(pair[at+1:]))
		}
		if *body != "" && !field.ParseJSON(*body).Exists() {
			fmt.Fprintln(out, "\nThe record is not JSON, so it has no field that begins with a dot.")
		}
		cfg.(*config.Config).PrintSinksOf(out, []byte(*body), header)
		return nil
	}
}
