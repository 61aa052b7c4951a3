package crush

// Class returns the device class to which r is confined, or "" for all devices.
func (r Rule) Class() string {
	for _, s := range r.Steps {
		if s.Kind == Take {
			return s.Class
		}
	}
	return ""
}

// Domain returns the failure domain of r: the type of bucket that no two replicas share.
func (r Rule) Domain() Type {
	for _, s := range r.Steps {
		if s.Kind == Choose || s.Kind == ChooseLeaf {
			return s.Type
		}
	}
	return OSD
}

// Domains maps each device that is below a bucket of type t to that bucket. With type OSD, each
// device is its own domain.
func (m *Map) Domains(t Type) map[int32]int32 {
	domains := make(map[int32]int32, len(m.Devices))
	if t == OSD {
		for _, d := range m.Devices {
			domains[d.ID] = d.ID
		}
		return domains
	}
	items := make(map[int32][]int32, len(m.Buckets))
	for _, b := range m.Buckets {
		items[b.ID] = b.Items
	}
	var descend func(item, domain int32)
	descend = func(item, domain int32) {
		if item >= 0 {
			domains[item] = domain
		}
		for _, child := range items[item] {
			descend(child, domain)
		}
	}
	for _, b := range m.Buckets {
		if b.Type == t {
			descend(b.ID, b.ID)
		}
	}
	return domains
}
