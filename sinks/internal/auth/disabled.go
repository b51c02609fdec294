//go:build nos3

package auth

import (
	"context"
	"errors"
	"net/http"
)

const hasSDK = false

var errNoSDK = errors.New("the AWS SDK was left out of this build (build tag nos3)")

// Keys is a source of AWS credentials. This build has none.
type Keys struct{}

// Keys returns a source that always fails.
func (AWS) Keys(string) (*Keys, error) { return &Keys{}, nil }

// Get returns an error.
func (*Keys) Get(context.Context) (Key, error) { return Key{}, errNoSDK }

// Forget does nothing.
func (*Keys) Forget() {}

// Sign returns an error.
func (Key) Sign(*http.Request, []byte, string, string) error { return errNoSDK }
