package dynamostore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb"
	"github.com/aws/smithy-go"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// The AWS SDK retries failed requests, which is unsafe for a conditional write. For example, a write is applied but
// its response is lost. The retry then fails its condition, and the store would report a conflict for a vote that
// exists. This file sets the retry policy of each request, and separates certain rejections from unknown outcomes.

// forWrite makes the SDK send a request once. A second attempt could report a conflict with the first,
// or recreate an item that was deleted in between. net/http does not resend the request either, even
// after a redirect or on a broken connection, because the SDK sets no Request.GetBody.
func forWrite(o *dynamodb.Options) { configure(o, aws.NopRetryer{}) }

// forRead allows one quick retry. A longer backoff would turn throttling into an unexplained timeout.
func forRead(o *dynamodb.Options) {
	configure(o, retry.NewStandard(func(s *retry.StandardOptions) {
		s.MaxAttempts, s.RateLimiter = 2, ratelimit.None
		s.Backoff = retry.BackoffDelayerFunc(func(int, error) (time.Duration, error) { return rand.N(25 * time.Millisecond), nil })
	}))
}

func configure(o *dynamodb.Options, retryer aws.Retryer) {
	o.Retryer, o.RetryMaxAttempts = retryer, 0
	o.EndpointDiscovery.EnableEndpointDiscovery = aws.EndpointDiscoveryDisabled // it would override a custom endpoint
	if provider := o.Credentials; provider != nil {
		o.Credentials = aws.CredentialsProviderFunc(func(ctx context.Context) (aws.Credentials, error) {
			credentials, err := provider.Retrieve(ctx)
			if _, ok := errors.AsType[*processcreds.ProviderError](err); ok { // it can quote the secret key
				err = errors.New("credential_process failed or printed invalid output")
			} else if code := codeOf(err); strings.Contains(code, "Signature") { // from STS; it can quote the signed request
				err = fmt.Errorf("AWS rejected the source credentials of the role (%s)", code)
			}
			if err != nil {
				err = &credentialsError{err}
			}
			return credentials, err
		})
	}
}

// credentialsError reports that a request could not be signed, and was therefore not sent.
type credentialsError struct{ err error }

func (e *credentialsError) Unwrap() error { return e.err }

// ErrorCode returns the code with which DynamoDB would have rejected the unsigned request.
func (e *credentialsError) ErrorCode() string { return "MissingAuthenticationTokenException" }

func (e *credentialsError) Error() string {
	return "cannot get AWS credentials; configure an IAM role, a profile or the AWS_ environment variables: " + e.err.Error()
}

// codeOf returns the code of an error response, or "".
func codeOf(err error) string {
	if response, ok := errors.AsType[smithy.APIError](err); ok {
		return response.ErrorCode()
	}
	return ""
}

// fail classifies an error of the SDK and adds a remedy. The outcome of anything but a known rejection
// remains unknown; in particular, a write may have been applied despite status 500.
func (d *driver) fail(err error) error {
	if unsigned, ok := errors.AsType[*credentialsError](err); ok {
		return quorum.Undelivered(unsigned)
	}
	switch code := codeOf(err); code {
	case "ResourceNotFoundException":
		d.checked.Store(nil)
		err = fmt.Errorf("table %s %w in region %s; check the region and the account, or create it with Store.Setup or create=true in the DSN",
			d.table, errNoTable, d.client.Options().Region)
	case "AccessDeniedException":
		err = fmt.Errorf("%w: allow this action on table %s in the client's IAM policy: %w", fs.ErrPermission, d.table, err)
	case "UnrecognizedClientException", "InvalidSignatureException", "IncompleteSignatureException",
		"MissingAuthenticationTokenException", "ExpiredTokenException":
		// The message can quote the signed request, including its session token.
		err = fmt.Errorf("%w: %w; check the access key, its expiry, the region and the client's clock",
			fs.ErrPermission, &smithy.GenericAPIError{Code: code, Message: "DynamoDB rejected the credentials"})
	case "ProvisionedThroughputExceededException", "ThrottlingException", "RequestLimitExceeded":
		err = fmt.Errorf("%w for table %s; raise its capacity or the account's quota, or use on-demand capacity: %w", kvstore.ErrThrottled, d.table, err)
	default:
		if op, ok := errors.AsType[*net.OpError](err); !ok || op.Op != "dial" {
			return err
		}
	}
	return quorum.Undelivered(err)
}
