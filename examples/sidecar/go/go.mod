module reviews

go 1.27
