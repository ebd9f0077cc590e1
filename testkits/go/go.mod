module refjstest

go 1.27
