package mon

import (
	"fmt"
	"reflect"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/wire"
)

// Change is one decision: a record that raft carries and every monitor applies alike. apply
// must depend on nothing but the edit and the record.
type Change interface {
	fmt.Stringer
	apply(e *edit) error
}

// kinds numbers the records in raft's log; a number is never given a second meaning.
var kinds = map[byte]func() Change{
	1:  func() Change { return &Bootstrap{} },
	2:  func() Change { return &OSDBoot{} },
	3:  func() Change { return &OSDDown{} },
	4:  func() Change { return &OSDPlace{} },
	5:  func() Change { return &Usage{} },
	6:  func() Change { return &PoolCreate{} },
	7:  func() Change { return &PGCreate{} },
	8:  func() Change { return &PGCAS{} },
	9:  func() Change { return &PGDrop{} },
	10: func() Change { return &PGGiveUp{} },
	11: func() Change { return &Block{} },
	12: func() Change { return &Unblock{} },
	13: func() Change { return &MDSAssign{} },
	14: func() Change { return &MDSFail{} },
	15: func() Change { return &MDSState{} },
	16: func() Change { return &MDSStandby{} },
	17: func() Change { return &InoRange{} },
	18: func() Change { return &MonSet{} },
	19: func() Change { return &MDSRepaired{} },
	20: func() Change { return &OSDCrush{} },
	21: func() Change { return &OSDRemove{} },
	22: func() Change { return &PoolSet{} },
	23: func() Change { return &Except{} },
	24: func() Change { return &FSRanks{} },
	25: func() Change { return &PoolSplit{} },
	26: func() Change { return &PGRevive{} },
	27: func() Change { return &PoolRemove{} },
	28: func() Change { return &KeyringEdit{} },
	29: func() Change { return &TrashEdit{} },
	37: func() Change { return &MonAdd{} },
	38: func() Change { return &MonRemove{} },
	39: func() Change { return &ServerRegister{} },
	40: func() Change { return &ServerRemove{} },
	41: func() Change { return &PoolGrow{} },
	42: func() Change { return &PoolSpread{} },
	43: func() Change { return &DataPoolAdd{} },
	44: func() Change { return &PoolPlace{} },
	45: func() Change { return &Batch{} },
	46: func() Change { return &Finalize{} },
	47: func() Change { return &ExpireFences{} },
	48: func() Change { return &NoteOSD{} },
	49: func() Change { return &ServerHold{} },
	50: func() Change { return &ServerMDS{} },
	51: func() Change { return &ServerDrain{} },
	52: func() Change { return &ServerStopDrained{} },
	53: func() Change { return &ServerKeep{} },
	54: func() Change { return &SettingEdit{} },
	55: func() Change { return &AllowSnapshots{} },
	56: func() Change { return &PoolCode{} },
	60: func() Change { return &RateEdit{} },
	61: func() Change { return &LogEvents{} },
	62: func() Change { return &PGsReopen{} },
	63: func() Change { return &dataPoolRemove{} },
	64: func() Change { return &beginLeadership{} },
	65: func() Change { return &osdReadmit{} },
	66: func() Change { return &recordProgress{} },
}

var kindByType = func() map[reflect.Type]byte {
	byType := map[reflect.Type]byte{}
	for k, mk := range kinds {
		byType[reflect.TypeOf(mk())] = k
	}
	return byType
}()

func kindOf(c Change) byte {
	k, ok := kindByType[reflect.TypeOf(c)]
	must.Holdf(ok, "change %T has no number", c)
	return k
}

// EncodeChange gives a change's record: its number, a version byte, its fields.
func EncodeChange(c Change) []byte {
	b, err := wire.Append([]byte{kindOf(c)}, c)
	must.NoErr(err, "encode change %T", c)
	return b
}

// DecodeChange reads a record from the log.
func DecodeChange(b []byte) (Change, error) {
	if len(b) == 0 {
		return nil, fmt.Errorf("change: empty record")
	}
	mk, ok := kinds[b[0]]
	if !ok {
		return nil, fmt.Errorf("change: unknown kind %d: written by a newer program", b[0])
	}
	c := mk()
	if err := wire.Unmarshal(b[1:], c); err != nil {
		return nil, fmt.Errorf("change: %w", err)
	}
	return c, nil
}
