package grpcbalance

//lint:file-ignore SA1019 These tests are about the former fields.

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/balance"
)

func TestOptions_sentencesAreEjectionTimes(t *testing.T) {
	for text, want := range map[string][2]time.Duration{
		`{"sentence": "1s", "maxSentence": "2s"}`:     {time.Second, 2 * time.Second},
		`{"sentence": "1s", "maxEjectionTime": "3s"}`: {time.Second, 3 * time.Second},
		// One service config can serve clients of all versions.
		`{"sentence": "1s", "maxSentence": "2s", "ejectionTime": "3s", "maxEjectionTime": "4s"}`: {3 * time.Second, 4 * time.Second},
	} {
		a := defaultAccrual()
		if err := a.parse(json.RawMessage(text)); err != nil || [2]time.Duration{a.ejectionTime, a.maxEjectionTime} != want {
			t.Errorf("%s: %v to %v, %v", text, a.ejectionTime, a.maxEjectionTime, err)
		}
	}
	a := defaultAccrual()
	if err := a.parse(json.RawMessage(`{"sentence": 5}`)); err == nil || !strings.Contains(err.Error(), `"failureAccrual.sentence" is 5`) {
		t.Errorf("the error does not name the key that was sent: %v", err)
	}
}

func TestOptions_deprecatedOnesAreUsed(t *testing.T) {
	o, err := kindOf(t, "switchyard_aperture_peak_ewma").parse(json.RawMessage(`{"readsDecay": true, "fixed": true, "forgetSize": true}`))
	if err != nil || !o.config.ReadsDecay || o.config.Policy != (balance.Aperture{Fixed: true, ForgetSize: true}) {
		t.Errorf("%+v, %v", o, err)
	}
	o, err = kindOf(t, "switchyard_p2c_least_loaded").parse(json.RawMessage(`{"weightClasses": true}`))
	if err != nil || o.config.Policy != (balance.P2C{WeightClasses: true}) {
		t.Errorf("%+v, %v", o, err)
	}
}
