package wire

// FeatureExtraConnection in a client's Hello says that it has another connection to this OSD and
// can do without this one. The OSD counts such connections apart.
const FeatureExtraConnection uint64 = 1 << 42
