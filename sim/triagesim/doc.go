// Package triagesim runs the real leading monitor against half-broken networks and disks, in virtual time
// and with up to 1000 OSDs. The daemons are models: they probe whom the leader names, report, boot when
// they are down, and refill their PGs at once. Start at sick_test.go.
package triagesim
