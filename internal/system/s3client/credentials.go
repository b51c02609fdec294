//go:build !nos3

package s3client

import (
	"context"
	"errors"
	"os/exec"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
)

var errProcessOutput = errors.New("the profile's credential_process did not print valid credentials in time: it must " +
	"print one JSON object, and nothing else")

// WithoutOutput returns a provider whose errors do not quote the output of a credential_process, as those of the SDK do.
func WithoutOutput(next aws.CredentialsProvider) aws.CredentialsProvider {
	return aws.CredentialsProviderFunc(func(ctx context.Context) (aws.Credentials, error) {
		credentials, err := next.Retrieve(ctx)
		_, isOfProcess := errors.AsType[*processcreds.ProviderError](err)
		_, hasFailed := errors.AsType[*exec.ExitError](err) // That error has only the exit status.
		if isOfProcess && !hasFailed {
			err = errProcessOutput
		}
		return credentials, err
	})
}
