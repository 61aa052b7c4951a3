package wire

// FeatureRelay in a dialler's Hello asks a monitor to connect the stream to the leading monitor. In the
// answer it says that this is done: all further bytes are the leader's. Monitors below level 5 ignore it.
const FeatureRelay uint64 = 1 << 43
