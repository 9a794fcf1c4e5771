package coracle

// Imports the host's `store` and `rows` interfaces. Unit tests use native.Store instead.

type importedStore struct{}

var (
	hostStore importedStore
	// storeAnswer is global because the stack may move when the host calls the allocator for a result.
	storeAnswer [2]uint32
)

func (importedStore) Get(table, key string) []byte {
	storeGet(table, key, &storeAnswer)
	return lent[:storeAnswer[1]]
}

func (importedStore) Put(table, key string, version uint32, value []byte) {
	storePut(table, key, version, view(value))
}

func (importedStore) Remove(table, key string) bool { return storeRemove(table, key) != 0 }

func (importedStore) Scan(table, start, end string, reverse bool, maximum uint32) []byte {
	storeScan(table, start, end, reverse, maximum, &storeAnswer)
	return lent[:storeAnswer[1]]
}

func (importedStore) ScanIndex(table, index string, fields uint32, start, end string, reverse bool, n uint32) []byte {
	rowsScanIndex(table, index, fields, start, end, reverse, n, &storeAnswer)
	return lent[:storeAnswer[1]]
}

func (importedStore) Count(table string) uint64 { return storeCount(table) }

func (importedStore) Clear(table string) { storeClear(table) }

//go:wasmimport coracle:fsm/store@0.1.0 get
func storeGet(table, key string, list *[2]uint32)

//go:wasmimport coracle:fsm/store@0.1.0 put
func storePut(table, key string, version uint32, value string)

//go:wasmimport coracle:fsm/store@0.1.0 remove
func storeRemove(table, key string) uint32

//go:wasmimport coracle:fsm/store@0.1.0 scan
func storeScan(table, start, end string, reverse bool, maximum uint32, list *[2]uint32)

//go:wasmimport coracle:fsm/rows@0.1.0 scan-index
func rowsScanIndex(table, index string, fields uint32, start, end string, reverse bool, maximum uint32, list *[2]uint32)

//go:wasmimport coracle:fsm/store@0.1.0 count
func storeCount(table string) uint64

//go:wasmimport coracle:fsm/store@0.1.0 clear
func storeClear(table string)
