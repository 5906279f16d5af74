package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"
)

// instanceTime is how long a request for an instance's role may take. Outside Amazon, it may never be answered.
const instanceTime = 10 * time.Second

// awsCredentials looks for credentials where Amazon's tools do. Unlike the library's chain, it tells why a source has failed,
// and stays with one that has worked. The library makes one call at a time.
type awsCredentials struct {
	credentials.Expiry
	settings *awsSettings
	found    *credentialSource
	lasting  bool
	// advice is for a request that is denied.
	advice atomic.Value
}

// credentialSource returns an empty value if it is not configured.
type credentialSource struct {
	name string
	get  func(*credentials.CredContext) (credentials.Value, error)
}

func (c *awsCredentials) IsExpired() bool { return !c.lasting && c.Expiry.IsExpired() }

func (c *awsCredentials) Retrieve() (credentials.Value, error) {
	return c.RetrieveWithCredContext(&credentials.CredContext{})
}

func (c *awsCredentials) RetrieveWithCredContext(cc *credentials.CredContext) (v credentials.Value, err error) {
	if c.found == nil {
		v, err = c.search(cc)
	} else if v, err = c.found.get(cc); err != nil {
		err = errorOf(errPassing, "cannot renew the credentials of %s: %v", c.found.name, err)
	}
	if err == nil {
		if c.lasting = v.Expiration.IsZero(); !c.lasting {
			c.SetExpiration(v.Expiration, credentials.DefaultExpiryWindow)
		}
	}
	return v, err
}

func (c *awsCredentials) search(cc *credentials.CredContext) (credentials.Value, error) {
	s := c.settings
	profile := func(cc *credentials.CredContext) (credentials.Value, error) { return s.fromProfile(cc, s.chosen, nil) }
	sources := []credentialSource{
		{"AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", s.fromVariables}, {fmt.Sprintf("profile %q", s.chosen), profile},
		{"the role of the pod or container", s.fromContainer}, {"the role of the instance", s.fromInstance},
	}
	var failures string
	for i, source := range sources {
		v, err := source.get(cc)
		// All sources but the last are used only if they are configured.
		configured := i < len(sources)-1
		switch {
		case err == nil && v.AccessKeyID != "":
			c.found = &source
			c.advice.Store("check " + source.name + ", and the rights" + failures)
			return v, nil
		case err == nil:
			continue
		case configured && passing(err, false):
			return v, fmt.Errorf("%s: %w", source.name, err)
		case configured:
			s.warn("cannot use %s: %v", source.name, err)
		}
		failures += fmt.Sprintf("; %s: %v", source.name, err)
	}
	// Some buckets need none.
	c.advice.Store("no credentials were found" + failures + "; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE")
	return credentials.Value{SignerType: credentials.SignatureAnonymous}, nil
}

func (s *awsSettings) fromVariables(*credentials.CredContext) (credentials.Value, error) {
	v := credentials.Value{
		AccessKeyID: s.getenv("AWS_ACCESS_KEY_ID"), SecretAccessKey: s.getenv("AWS_SECRET_ACCESS_KEY"), SessionToken: s.getenv("AWS_SESSION_TOKEN"),
		SignerType: credentials.SignatureV4,
	}
	if (v.AccessKeyID == "") != (v.SecretAccessKey == "") {
		return v, errors.New("only one of them is set")
	}
	return v, nil
}

func (s *awsSettings) inContainer() bool {
	return cmp.Or(s.getenv("AWS_WEB_IDENTITY_TOKEN_FILE"), s.getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI"), s.getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")) != ""
}

func (s *awsSettings) fromContainer(cc *credentials.CredContext) (credentials.Value, error) {
	if !s.inContainer() {
		return credentials.Value{}, nil
	}
	iam := &credentials.IAM{Region: cmp.Or(s.bucketRegion(), s.get("region"))}
	if s.getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "" {
		iam.Endpoint = s.getenv("AWS_ENDPOINT_URL_STS")
	}
	return iam.RetrieveWithCredContext(cc)
}

func (s *awsSettings) fromInstance(cc *credentials.CredContext) (credentials.Value, error) {
	if s.inContainer() || s.isOn("ec2_metadata_disabled") {
		return credentials.Value{}, nil
	}
	bounded := *cc
	ctx, cancel := context.WithTimeout(cmp.Or(cc.Context, context.Background()), instanceTime)
	defer cancel()
	bounded.Context = ctx
	return (&credentials.IAM{Endpoint: strings.TrimSuffix(s.get("ec2_metadata_service_endpoint"), "/")}).RetrieveWithCredContext(&bounded)
}

// fromProfile returns the credentials of a profile. via has the profiles whose source_profile has led to it.
func (s *awsSettings) fromProfile(cc *credentials.CredContext, name string, via []string) (v credentials.Value, err error) {
	switch p := s.profiles[name]; {
	case p == nil && name == "default" && via == nil:
		return v, nil
	case p == nil:
		return v, fmt.Errorf("no profile is named %q; check AWS_PROFILE, ~/.aws/config and ~/.aws/credentials", name)
	case p["credential_process"] != "" && p["role_arn"] == "" && p["sso_role_name"] == "" && (p["aws_access_key_id"] == "" || p["aws_secret_access_key"] == ""):
		return fromProcess(cc, p["credential_process"])
	case p["role_arn"] == "" || (via != nil && p["aws_access_key_id"] != ""):
		v, err = (&credentials.FileAWSCredentials{Profile: name}).RetrieveWithCredContext(cc)
		if ini.IsErrDelimiterNotFound(err) || ini.IsErrEmptyKeyName(err) {
			err = errors.New("a file of profiles has an invalid line") // It may be a secret.
		}
		return v, err
	case slices.Contains(via, name):
		return v, errors.New("source_profile leads in a circle")
	default:
		if v, err = s.assumeRole(cc, p, append(via, name)); err != nil {
			err = fmt.Errorf("cannot assume %s: %w", p["role_arn"], err)
		}
		if err != nil && p["aws_access_key_id"] != "" {
			s.warn("%v; using the keys of profile %q", err, name)
			return s.fromProfile(cc, name, []string{name})
		}
		return v, err
	}
}

func (s *awsSettings) assumeRole(cc *credentials.CredContext, p map[string]string, via []string) (v credentials.Value, err error) {
	endpoint, region := s.sts()
	seconds, _ := strconv.Atoi(p["duration_seconds"]) // 0 is the role's default.
	source := p["credential_source"]
	switch {
	case p["mfa_serial"] != "":
		return v, errors.New(`mfa_serial is not supported; set the variables that "aws configure export-credentials --format env" prints`)
	case p["web_identity_token_file"] != "":
		token := func() (*credentials.WebIdentityToken, error) {
			data, err := os.ReadFile(p["web_identity_token_file"])
			return &credentials.WebIdentityToken{Token: strings.TrimSpace(string(data)), Expiry: seconds}, err
		}
		return (&credentials.STSWebIdentity{STSEndpoint: endpoint, RoleARN: p["role_arn"], GetWebIDTokenExpiry: token}).RetrieveWithCredContext(cc)
	case p["source_profile"] != "":
		v, err = s.fromProfile(cc, p["source_profile"], via)
	case source == "EcsContainer":
		v, err = s.fromContainer(cc)
	case source == "Ec2InstanceMetadata":
		v, err = s.fromInstance(cc)
	}
	if err != nil || v.AccessKeyID == "" {
		return v, cmp.Or(err, errors.New("neither source_profile nor credential_source gives credentials"))
	}
	return (&credentials.STSAssumeRole{STSEndpoint: endpoint, Options: credentials.STSAssumeRoleOptions{
		AccessKey: v.AccessKeyID, SecretKey: v.SecretAccessKey, SessionToken: v.SessionToken, Location: region, DurationSeconds: seconds,
		RoleARN: p["role_arn"], RoleSessionName: cmp.Or(p["role_session_name"], "switchyard"), ExternalID: p["external_id"],
	}}).RetrieveWithCredContext(cc)
}
