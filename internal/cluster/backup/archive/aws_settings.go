package archive

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/minio/minio-go/v7"
	"gopkg.in/ini.v1"
)

// awsSettings are the variables and files that configure Amazon's tools. One that cannot be used gets a warning, because the
// location may work without it.
type awsSettings struct {
	getenv func(string) string
	notify func(string)
	// chosen is the name of the profile in use.
	chosen   string
	profiles map[string]map[string]string
}

func readAWSSettings(getenv func(string) string, notify func(string)) *awsSettings {
	s := &awsSettings{getenv, notify, cmp.Or(getenv("AWS_PROFILE"), getenv("AWS_DEFAULT_PROFILE"), "default"), map[string]map[string]string{}}
	s.readFile("AWS_CONFIG_FILE", "config", "profile ")
	s.readFile("AWS_SHARED_CREDENTIALS_FILE", "credentials", "")
	if s.profiles[s.chosen]["services"] != "" {
		s.warn("the setting services of profile %q is not supported; use endpoint_url or AWS_ENDPOINT_URL_S3", s.chosen)
	}
	if s.isOn("use_fips_endpoint") {
		s.warn("AWS_USE_FIPS_ENDPOINT is not supported; name the FIPS endpoint in AWS_ENDPOINT_URL_S3")
	}
	return s
}

func (s *awsSettings) warn(format string, args ...any) {
	s.notify("warning: " + fmt.Sprintf(format, args...))
}

// readFile adds the profiles of a file, whose sections have a prefix.
func (s *awsSettings) readFile(variable, base, prefix string) {
	path := s.getenv(variable)
	home := cmp.Or(s.getenv("HOME"), s.getenv("USERPROFILE"))
	if path == "" && home == "" {
		return
	}
	path = cmp.Or(path, filepath.Join(home, ".aws", base))
	data, err := os.ReadFile(path)
	if err != nil {
		if s.getenv(variable) != "" || !errors.Is(err, fs.ErrNotExist) {
			s.warn("%v", err)
		}
		return
	}
	options := ini.LoadOptions{AllowNestedValues: true, SpaceBeforeInlineComment: true}
	file, err := ini.LoadSources(options, data)
	options.PreserveSurroundedQuote = true
	quoted, quotedErr := ini.LoadSources(options, data)
	if err != nil || quotedErr != nil {
		s.warn("%s is not a valid file of profiles", path) // The error would quote a line, which may be a secret.
		return
	}
	for _, section := range file.Sections() {
		if name, ok := strings.CutPrefix(section.Name(), prefix); ok || name == "default" {
			if s.profiles[name] == nil {
				s.profiles[name] = map[string]string{}
			}
			maps.Copy(s.profiles[name], section.KeysHash())
			if command, ok := quoted.Section(section.Name()).KeysHash()["credential_process"]; ok {
				s.profiles[name]["credential_process"] = command
			}
		}
	}
}

// get returns a setting from its variable, or else from the profile.
func (s *awsSettings) get(name string) string {
	return cmp.Or(s.getenv("AWS_"+strings.ToUpper(name)), s.profiles[s.chosen][name])
}

func (s *awsSettings) isOn(name string) bool { return strings.EqualFold(s.get(name), "true") }

// endpoint returns the URL of a service, or "" for Amazon's.
func (s *awsSettings) endpoint(service string) string {
	return cmp.Or(s.getenv("AWS_ENDPOINT_URL_"+service), s.get("endpoint_url"))
}

// bucketRegion returns "" if the region is to be looked up. Amazon's tools reach its buckets outside the profile's region too.
func (s *awsSettings) bucketRegion() string {
	region := cmp.Or(s.getenv("AWS_REGION"), s.getenv("AWS_DEFAULT_REGION"))
	if p := s.profiles[s.chosen]; p["endpoint_url"] != "" {
		return cmp.Or(region, p["region"])
	}
	return region
}

// sts returns where roles are assumed.
func (s *awsSettings) sts() (endpoint, region string) {
	region = cmp.Or(s.bucketRegion(), s.get("region"), "us-east-1")
	endpoint = "https://sts." + region + ".amazonaws.com"
	if strings.HasPrefix(region, "cn-") {
		endpoint += ".cn"
	}
	return cmp.Or(s.endpoint("STS"), endpoint), region
}

// transport trusts the authorities of the system and of the bundle.
func (s *awsSettings) transport() (*http.Transport, error) {
	t, err := minio.DefaultTransport(true)
	bundle := s.get("ca_bundle")
	if err != nil || bundle == "" {
		return t, err
	}
	system, _ := x509.SystemCertPool() // There may be none.
	t.TLSClientConfig.RootCAs = cmp.Or(t.TLSClientConfig.RootCAs, system, x509.NewCertPool())
	if data, err := os.ReadFile(bundle); err != nil {
		s.warn("AWS_CA_BUNDLE: %v", err)
	} else if !t.TLSClientConfig.RootCAs.AppendCertsFromPEM(data) {
		s.warn("AWS_CA_BUNDLE: %s has no certificate in PEM format", bundle)
	}
	return t, nil
}
