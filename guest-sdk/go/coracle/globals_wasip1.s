#include "textflag.h"

// func globalSegments() (start, pointersStart, pointersEnd, end unsafe.Pointer)
TEXT ·globalSegments(SB), NOSPLIT, $0-32
	MOVD $runtime·noptrdata(SB), start+0(FP)
	MOVD $runtime·data(SB), pointersStart+8(FP)
	MOVD $runtime·ebss(SB), pointersEnd+16(FP)
	MOVD $runtime·enoptrbss(SB), end+24(FP)
	RET
