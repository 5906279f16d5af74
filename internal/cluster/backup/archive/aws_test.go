package archive

import (
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var signedBy = regexp.MustCompile(`Credential=(\w+)`)

// answerAsAmazon stands in for STS, the instance's metadata and S3. Every object contains the ID of the key that asks for it.
func answerAsAmazon(w http.ResponseWriter, r *http.Request) {
	var id string
	if match := signedBy.FindStringSubmatch(r.Header.Get("Authorization")); match != nil {
		id = match[1]
	}
	w.Header().Set("Last-Modified", day(0).Format(http.TimeFormat))
	switch {
	case r.Method == http.MethodPost:
		fmt.Fprintf(w, `<%[1]sResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><%[1]sResult><Credentials><AccessKeyId>%[2]s_as_%[3]s</AccessKeyId>
<SecretAccessKey>s</SecretAccessKey><Expiration>2100-01-01T00:00:00Z</Expiration></Credentials></%[1]sResult></%[1]sResponse>`, r.FormValue("Action"), id, r.FormValue("RoleArn"))
	case strings.HasSuffix(r.URL.Path, "/role"):
		fmt.Fprint(w, `{"Code":"Success","AccessKeyId":"machine","SecretAccessKey":"s","Expiration":"2100-01-01T00:00:00Z"}`)
	case strings.HasPrefix(r.URL.Path, "/latest/"):
		fmt.Fprint(w, "role")
	case id == "":
		http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
	default:
		fmt.Fprint(w, id)
	}
}

const profiles = `
[profile keys]
aws_access_key_id = me
aws_secret_access_key = s
[profile role]
role_arn = admin
source_profile = keys
[profile chain]
role_arn = backup
source_profile = role
[profile web]
role_arn = pod
web_identity_token_file = %s
[profile circle]
role_arn = admin
source_profile = circle
[profile mfa]
role_arn = admin
mfa_serial = 1
[profile bare]
credential_process = "%[2]s"
[profile arguments]
credential_process = "%[2]s" 'a b' "c"
[profile wrapped]
credential_process = "env true"
[profile unclosed]
credential_process = "%[2]s
`

func TestBucket_usesAmazonsSettingsOrNamesWhatIsWrong(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(answerAsAmazon))
	defer server.Close()
	dir := t.TempDir()
	config, bundle := filepath.Join(dir, "config"), filepath.Join(dir, "bundle")
	program := filepath.Join(dir, "my keys")
	require.NoError(t, os.WriteFile(program, []byte(`#!/bin/sh
echo '{"Version":1,"AccessKeyId":"process'$#'","SecretAccessKey":"s"}'`), 0o700))
	require.NoError(t, os.WriteFile(config, fmt.Appendf(nil, profiles, bundle, program), 0o600))
	require.NoError(t, os.WriteFile(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	// The library reads the real environment, where nothing may lead to another server.
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	for name, value := range map[string]string{
		"HOME": dir, "AWS_CONFIG_FILE": config, "AWS_CA_BUNDLE": bundle, "AWS_REGION": "r", "AWS_ENDPOINT_URL": server.URL,
		"AWS_EC2_METADATA_SERVICE_ENDPOINT": server.URL, "AWS_EC2_METADATA_DISABLED": "true",
	} {
		t.Setenv(name, value)
	}
	for _, c := range []struct{ variable, value, key, failure string }{
		{"AWS_PROFILE", "keys", "me", ""},
		{"AWS_PROFILE", "chain", "me_as_admin_as_backup", ""},
		{"AWS_PROFILE", "bare", "process0", ""},
		{"AWS_PROFILE", "arguments", "process2", ""},
		{"AWS_PROFILE", "wrapped", "", "must print JSON"},
		{"AWS_PROFILE", "unclosed", "", "unclosed quote"},
		{"AWS_PROFILE", "web", "_as_pod", ""},
		{"AWS_EC2_METADATA_DISABLED", "", "machine", ""},
		{"AWS_CONTAINER_CREDENTIALS_FULL_URI", server.URL + "/role", "machine", ""},
		{"AWS_PROFILE", "", "", "no credentials were found"},
		{"AWS_PROFILE", "typo", "", `no profile is named "typo"`},
		{"AWS_PROFILE", "circle", "", "leads in a circle"},
		{"AWS_PROFILE", "mfa", "", "mfa_serial is not supported"},
		{"AWS_ACCESS_KEY_ID", "me", "", "only one of them is set"},
		{"AWS_CA_BUNDLE", "", "", "in AWS_CA_BUNDLE"},
	} {
		t.Run(c.key+c.failure, func(t *testing.T) {
			t.Setenv(c.variable, c.value)
			l, err := Locate("s3://bucket", os.Getenv, func(string) {})
			require.NoError(t, err)
			key, err := l.Get(t.Context(), "x", 100)
			assert.Equal(t, c.key, string(key), err)
			assert.NotErrorIs(t, err, errPassing)
			assert.Contains(t, fmt.Sprint(err), c.failure)
		})
	}
}

func TestBucket_repeatsADownloadThatFails(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch requests.Add(1) {
		case 1:
			w.Header().Set("Content-Length", "50")
		case 2, 3:
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		answerAsAmazon(w, r)
	}))
	defer server.Close()
	a := inS3(t, "s3://bucket", map[string]string{"AWS_ENDPOINT_URL": server.URL, "AWS_REGION": "r", "AWS_ACCESS_KEY_ID": "me", "AWS_SECRET_ACCESS_KEY": "s"})
	data, err := a.Location.Get(t.Context(), "x", 100)
	require.NoError(t, err)
	assert.Equal(t, "me", string(data))
	assert.EqualValues(t, 4, requests.Load())

	unknown := &net.OpError{Op: "dial", Err: &net.DNSError{IsNotFound: true}}
	assert.False(t, passing(unknown, false), "a mistyped name")
	assert.True(t, passing(unknown, true), "a name that has worked")
}

func TestSplitCommand_readsBackslashesAsThePlatformDoes(t *testing.T) {
	assert.Equal(t, []string{"a b", `c"\d`, `\`, ""}, splitCommand(`a\ b  "c\"\d" '\' ""`, false))
	assert.Equal(t, []string{`C:\a b\c`, `\\it's`}, splitCommand(`"C:\a b\c" \\it's`, true))
}

func TestBucket_signsForTheProfilesRegionUnlessTheServiceNamesAnother(t *testing.T) {
	config := filepath.Join(t.TempDir(), "config")
	require.NoError(t, os.WriteFile(config, []byte("[default]\nregion = profile"), 0o600))
	for _, region := range []string{"profile", "lookup", "denial", "head"} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case strings.HasSuffix(r.URL.Path, "/x"):
				assert.Contains(t, r.Header.Get("Authorization"), "/"+region+"/s3/")
				answerAsAmazon(w, r)
			case region == "lookup":
				fmt.Fprint(w, "<LocationConstraint>lookup</LocationConstraint>")
			case region == "denial":
				http.Error(w, "<Error><Code>AccessDenied</Code><Region>denial</Region></Error>", http.StatusForbidden)
			case region == "head" && r.Method == http.MethodHead:
				w.Header().Set(regionHeader, region)
			default:
				http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
			}
		}))
		t.Cleanup(server.Close)
		a := inS3(t, "s3://bucket", map[string]string{"AWS_ENDPOINT_URL": server.URL, "AWS_CONFIG_FILE": config, "AWS_ACCESS_KEY_ID": "me", "AWS_SECRET_ACCESS_KEY": "s"})
		_, err := a.Location.Get(t.Context(), "x", 100)
		require.NoError(t, err)
	}
}
