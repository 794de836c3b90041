package accounting

var (
	Shorten         = shorten
	Release         = release
	LastWindowStart = lastWindowStart
)
