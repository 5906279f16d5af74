package grpcbalance

//lint:file-ignore SA1019 The former keys set the former fields.

import "github.com/switchyard-dev/switchyard/balance"

// formerNames are the deprecated keys that have a successor, with the prefix of their object.
var formerNames = map[string]string{
	"failureAccrual.sentence":    "ejectionTime",
	"failureAccrual.maxSentence": "maxEjectionTime",
}

// addDeprecated adds the keys of this policy that select Finagle's behaviour.
func (k kind) addDeprecated(fields map[string]field, c *balance.Config, p2c *balance.P2C, aperture *balance.Aperture) {
	if k.load == balance.PeakEWMA {
		fields["readsDecay"] = into(&c.ReadsDecay, "true or false")
	}
	switch k.policy.(type) {
	case balance.P2C:
		fields["weightClasses"] = into(&p2c.WeightClasses, "true or false")
	case balance.Aperture:
		fields["fixed"] = into(&aperture.Fixed, "true or false")
		fields["forgetSize"] = into(&aperture.ForgetSize, "true or false")
	}
}
