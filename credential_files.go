package switchyard

import (
	"crypto/tls"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/client/transport"
)

// TLSFiles are the paths of PEM files.
type TLSFiles struct {
	// CA has the certificates of the authorities that verify the server. Without it, those of the system are trusted.
	CA string
	// Cert has the client's certificate, if it needs one. Key has its private key, unless that is in Cert too.
	Cert, Key string
}

// WithTLSFiles encrypts the connection with TLS, and reads the files again for every new connection, so they can be replaced
// while the program runs. Dial fails if it cannot use them. Later, an invalid file or a certificate without its key is
// logged once, and the old certificates stay in use.
func WithTLSFiles(files TLSFiles) DialOption {
	return func(o *dialOptions) { o.tlsFiles = &files }
}

// WithAPIKeyFile is WithAPIKey for a file with a key or token. The file is read again every second, and when the server
// refuses the key, so it can be replaced while the program runs. Dial fails if it has no key. Later, if it has none or
// the server refuses its new one, that is logged once, and the old key stays in use.
func WithAPIKeyFile(path string) DialOption {
	return func(o *dialOptions) {
		o.apiKeyFile = &path
		o.apiKeyErr = nil
	}
}

// openFiles turns the files of the options into sources.
func (o *dialOptions) openFiles() error {
	if o.tlsFiles != nil {
		source, err := o.openTLSFiles(*o.tlsFiles)
		if err != nil {
			return fmt.Errorf("switchyard: cannot load the TLS certificates: %w", err)
		}
		o.tls = func() *tls.Config { return source.Client(tls.VersionTLS12) }
	}
	if o.apiKeyFile != nil {
		file, err := transport.OpenKeyFile(*o.apiKeyFile, o.logger)
		if err != nil {
			return fmt.Errorf("switchyard: cannot read the API key file: %w", err)
		}
		o.apiKey = file.Get
		o.renewal = file.Renew
	}
	return nil
}

func (o *dialOptions) openTLSFiles(f TLSFiles) (_ *certs.Source, err error) {
	if f.Cert == "" && f.Key != "" {
		return nil, errors.New("TLSFiles has a Key but no Cert")
	}
	if f.Key == "" {
		f.Key = f.Cert
	}
	// The program may change its directory.
	for _, path := range []*string{&f.CA, &f.Cert, &f.Key} {
		if *path == "" {
			continue
		}
		if *path, err = filepath.Abs(*path); err != nil {
			return nil, err
		}
	}
	return certs.Open(certs.Files{CA: f.CA, Cert: f.Cert, Key: f.Key}, o.logger)
}
