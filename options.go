package switchyard

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"google.golang.org/grpc"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/internal/client/coalesce"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/transport"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
	"github.com/switchyard-dev/switchyard/retry"
)

// Defaults of the dial options.
const (
	// DefaultNamespace is the namespace of a client without WithNamespace.
	DefaultNamespace = "default"
	// DefaultTimeout limits calls whose context has no deadline.
	DefaultTimeout = 30 * time.Second
	// DefaultMaxMessageSize is the size of the largest message that is sent or
	// received, in bytes.
	DefaultMaxMessageSize = 64 << 20
)

// AddBatching controls how concurrent calls of Add and AddMany are combined
// into shared requests. Zero values select the defaults.
type AddBatching struct {
	// MaxTasks is the maximum number of tasks in a request. The default is
	// 1000. The server has its own limit, which is 10,000 by default.
	MaxTasks int
	// MaxBytes is the size at which a request is full. The default is 2 MiB. A
	// larger task is sent in a request of its own.
	MaxBytes int
	// MaxRequests is the maximum number of requests in flight for a queue. The
	// default is 2. Adds that have failed, or that others have held up for half
	// a second, are sent apart and do not count.
	MaxRequests int
}

func (s AddBatching) withDefaults() AddBatching {
	if s.MaxTasks == 0 {
		s.MaxTasks = 1000
	}
	if s.MaxBytes == 0 {
		s.MaxBytes = 2 << 20
	}
	if s.MaxRequests == 0 {
		s.MaxRequests = 2
	}
	return s
}

// DialOption is an option of Dial.
type DialOption func(*dialOptions)

type dialOptions struct {
	namespace  string
	identity   string
	logger     *slog.Logger
	tls        func() *tls.Config
	tlsFiles   *TLSFiles // replaces tls in Dial
	apiKeyFile *string   // replaces apiKey and renewal in Dial
	apiKey     func(context.Context) (string, error)
	apiKeyErr  error
	renewal    transport.Renewal // nil for a key that does not change
	timeout    time.Duration
	maxMessage int
	sharing    AddBatching
	noHints    bool
	grpcOnly   bool
	direct     grpc.ClientConnInterface
	backoff    retry.Backoff
	budget     *retry.Budget
	pacer      *rpc.Pacer // nil if the program has chosen a budget
	observe    func(operation string) retry.Observer
	grpc       []grpc.DialOption

	failOnOutage  bool
	addMiddleware []AddMiddleware
	codecs        valuecodec.Chain
	encodesTexts  bool
}

func (o *dialOptions) forCalls() rpc.Options {
	return rpc.Options{
		Namespace: o.namespace, Logger: o.logger, Timeout: o.timeout, MaxMessage: o.maxMessage, Backoff: o.backoff, Budget: o.budget,
		Pacer: o.pacer, Observe: o.observe, Codecs: o.codecs, FailOnOutage: o.failOnOutage, NoHints: o.noHints, Intercepted: len(o.grpc) > 0,
		EncodesTexts: o.encodesTexts,
	}
}

func (s AddBatching) limits() coalesce.Limits {
	const maxBytes = 1 << 30 // so that weights cannot overflow
	return coalesce.Limits{Tasks: s.MaxTasks, Bytes: min(s.MaxBytes, maxBytes), Requests: s.MaxRequests, Gather: true}
}

func defaultDialOptions() dialOptions {
	return dialOptions{
		namespace:  DefaultNamespace,
		identity:   defaultIdentity(),
		logger:     slog.Default(),
		timeout:    DefaultTimeout,
		maxMessage: DefaultMaxMessageSize,
		pacer:      rpc.NewPacer(balance.SystemClock),
		backoff: retry.Backoff{
			Initial: 20 * time.Millisecond, Max: 2 * time.Second, Multiplier: 2, Jitter: 0.5,
		},
	}
}

func (o *dialOptions) check() error {
	switch {
	case o.namespace == "":
		return fmt.Errorf("switchyard: the namespace is empty; omit the option to use %q", DefaultNamespace)
	case o.apiKeyErr != nil:
		return fmt.Errorf("switchyard: %w", o.apiKeyErr)
	case o.timeout <= 0:
		return fmt.Errorf("switchyard: the timeout is %v; it must be positive", o.timeout)
	case o.maxMessage <= 0:
		return fmt.Errorf("switchyard: the maximum message size is %d; it must be positive", o.maxMessage)
	case o.sharing.MaxTasks < 0 || o.sharing.MaxBytes < 0 || o.sharing.MaxRequests < 0:
		return fmt.Errorf("switchyard: the limits %+v must not be negative", o.sharing)
	}
	if err := o.codecs.Check(); err != nil {
		return fmt.Errorf("switchyard: %w", err)
	}
	if o.encodesTexts && !o.codecs.EncodesInline() {
		return errors.New("switchyard: WithEncodedLogsAndErrors needs WithValueCodecs with a codec that encrypts")
	}
	return o.backoff.Check()
}

// WithNamespace sets the namespace of all calls. The default is
// DefaultNamespace.
func WithNamespace(namespace string) DialOption {
	return func(o *dialOptions) { o.namespace = namespace }
}

// WithIdentity sets the name under which this process is listed as a poller.
// The default is "host:pid".
func WithIdentity(identity string) DialOption {
	return func(o *dialOptions) { o.identity = identity }
}

// WithLogger sets the logger of the client and its workers. The default is
// slog.Default(). With nil, nothing is logged.
func WithLogger(logger *slog.Logger) DialOption {
	return func(o *dialOptions) { o.logger = logger }
}

// WithTLS encrypts the connection with TLS. By default it is not encrypted. With a
// nil config, the system's certificate authorities are trusted. For certificates
// in files, use WithTLSFiles.
func WithTLS(config *tls.Config) DialOption {
	if config == nil {
		config = &tls.Config{}
	}
	config = config.Clone()
	return WithTLSSource(func() *tls.Config { return config })
}

// WithTLSSource is WithTLS for certificates and authorities that change. source
// is called for every connection, from many goroutines.
func WithTLSSource(source func() *tls.Config) DialOption {
	return func(o *dialOptions) {
		o.tls = source
		o.tlsFiles = nil
	}
}

// WithAPIKey sends an API key with every call. Use it with TLS, because otherwise
// everybody on the way can read the key. White space around it is ignored.
func WithAPIKey(key string) DialOption {
	key, err := transport.CleanKey(key)
	return func(o *dialOptions) {
		o.apiKey, o.apiKeyErr, o.renewal = func(context.Context) (string, error) { return key, nil }, err, nil
		o.apiKeyFile = nil
	}
}

// WithAPIKeySource is WithAPIKey for keys that change. It is called before every
// call, from many goroutines, so it must be fast. While it fails, or returns
// an expired token, calls are retried as if the server were unavailable.
func WithAPIKeySource(source func(context.Context) (string, error)) DialOption {
	return func(o *dialOptions) {
		o.apiKey = transport.CheckedSource(source)
		o.apiKeyErr = nil
		o.apiKeyFile = nil
		o.renewal = transport.AwaitRenewal
	}
}

// WithTimeout limits calls whose context has no deadline. The default is
// DefaultTimeout. It does not apply to the long polls of workers.
func WithTimeout(timeout time.Duration) DialOption {
	return func(o *dialOptions) { o.timeout = timeout }
}

// WithMaxMessageSize sets the size of the largest message that is sent or
// received, in bytes. The default is DefaultMaxMessageSize. The server has its
// own limit.
func WithMaxMessageSize(bytes int) DialOption {
	return func(o *dialOptions) { o.maxMessage = bytes }
}

// WithGRPCOnly uses gRPC for all calls. By default, the client adds, polls,
// completes and releases tasks over a simpler and faster protocol on the same
// TCP port. Over gRPC, it follows no hints.
func WithGRPCOnly() DialOption { return func(o *dialOptions) { o.grpcOnly = true } }

// WithAddBatching controls how concurrent adds are combined into shared
// requests.
func WithAddBatching(sharing AddBatching) DialOption {
	return func(o *dialOptions) { o.sharing = sharing }
}

// WithBackoff sets the pause before a call is retried after a transient error.
// The default starts at 20 ms and doubles up to 2 s. Half of it is random.
func WithBackoff(backoff retry.Backoff) DialOption {
	return func(o *dialOptions) { o.backoff = backoff }
}

// WithRetryBudget makes all retries draw on a budget, which can be shared with other
// clients. While it is empty, retries wait for at least 0.5 to 1 s, or half of the
// time that the call has left. It never ends a call. With nil there is no budget.
//
// By default, a client has a retry.DefaultBudget of its own, for retries after an
// overload. While that is empty, a call skips its retries, except the last before
// its deadline. Failover and the calls of workers do not wait for it.
func WithRetryBudget(budget *retry.Budget) DialOption {
	return func(o *dialOptions) {
		o.budget = budget
		o.pacer = nil
	}
}

// WithObserver reports calls, attempts and retries, for example to the Method of a
// clientmetrics.Metrics. observe returns the observer of an operation, such as
// "add to queue", "poll queue" or "complete". It must be safe for concurrent use.
func WithObserver(observe func(operation string) retry.Observer) DialOption {
	return func(o *dialOptions) { o.observe = observe }
}

// WithGRPC adds options of grpc-go, such as interceptors, statistics handlers
// and per-call credentials. They override the options of the client.
//
// Interceptors see the requests of AddTasks, PollTasks, CompleteTasks and
// ReleaseTasks as types of this package, which are not protobuf messages.
func WithGRPC(opts ...grpc.DialOption) DialOption {
	return func(o *dialOptions) { o.grpc = append(o.grpc, opts...) }
}

func defaultIdentity() string {
	host, err := os.Hostname()
	if err != nil || host == "" {
		host = "unknown"
	}
	return fmt.Sprintf("%s:%d", host, os.Getpid())
}

// WithFailOnOutage makes calls return NO_MAJORITY and WRITES_BLOCKED at once.
// By default they are logged, and the call is retried until an operator has
// acted or its context ends. Workers keep polling either way.
func WithFailOnOutage() DialOption { return func(o *dialOptions) { o.failOnOutage = true } }

// TokenSource returns a bearer token, such as a JWT from an OpenID Connect issuer, and the time at
// which it expires. The zero time stands for never.
type TokenSource func(context.Context) (token string, expires time.Time, err error)

// WithTokenSource sends a token with every call, in place of an API key. The client keeps a token
// for half of its remaining lifetime, and then asks source again, one call at a time. If that
// fails, it uses the old token until it expires, by its own clock or by the server's; after that,
// calls are retried as if the server were unavailable.
func WithTokenSource(source TokenSource) DialOption {
	cache := transport.NewTokenCache(source)
	return func(o *dialOptions) {
		o.apiKey = transport.CheckedSource(cache.Get)
		o.apiKeyErr = nil
		o.apiKeyFile = nil
		o.renewal = cache.AwaitRenewal
	}
}

// AddSharing is the former name of AddBatching.
//
// Deprecated: Use [AddBatching].
type AddSharing = AddBatching

// WithAddSharing is the former name of WithAddBatching.
//
// Deprecated: Use [WithAddBatching].
func WithAddSharing(sharing AddSharing) DialOption { return WithAddBatching(sharing) }
